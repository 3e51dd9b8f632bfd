#include "fencing/agent/bmc_description.h"

#include <algorithm>
#include <cstddef>
#include <istream>
#include <optional>
#include <sstream>
#include <string>

#include "clusterd/base/uuid.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/config/fence_target.h"
#include "fencing/agent/call_runner.h"

namespace clusterd::agent {
namespace {

// A session opens only at the requested level, and check_fence_option() rejects those that may not
// switch the power. Any reply thus shows the permission.
std::optional<BmcDescription> parse_ipmi_description(const std::string& output) {
  std::istringstream lines(output);
  // ipmitool may print warnings around the line with the 16 bytes.
  for (std::string line; std::getline(lines, line);) {
    // The command is optional, and 0xc1 is "invalid command".
    const bool has_none = line.find("cmd=0x37 rsp=0xc1") != std::string::npos;
    std::erase(line, ' ');
    const auto guid = Uuid::parse(line);
    if (guid || has_none) return BmcDescription{{{.guid = guid}}, PowerPermission::granted};
  }
  return std::nullopt;
}

// The bracket also excludes a URI in which a secret was hidden.
bool is_system_uri(const std::string& uri) {
  return uri.starts_with('/') && uri.size() <= kSystemUriLimit &&
         std::ranges::all_of(uri, [](char c) { return c > ' ' && c <= '~' && c != '['; });
}

std::optional<BmcDescription> parse_redfish_description(const std::string& output) {
  BmcDescription bmc;
  std::size_t count = 0;
  std::istringstream lines(output);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    std::string key;
    words >> key;
    if (key == "systems") words >> count;
    if (line == "permission granted") bmc.permission = PowerPermission::granted;
    if (line == "permission denied") bmc.permission = PowerPermission::denied;
    if (key != "system") continue;
    std::string uuid;
    std::string uri;
    std::getline(words >> uuid >> std::ws, uri);
    bmc.systems.push_back({is_system_uri(uri) ? Uuid::parse(uuid) : std::nullopt, uri});
  }
  if (count == 0) return std::nullopt;
  if (count != bmc.systems.size()) bmc.systems.clear();
  return bmc;
}

}  // namespace

std::optional<DeviceIdentity> identity_of(BmcProtocol protocol, const CallResult& result,
                                          const std::string& node, const HostUuids& hosts) {
  const auto bmc = protocol == BmcProtocol::ipmi ? parse_ipmi_description(result.output)
                                                 : parse_redfish_description(result.output);
  if (!bmc) return std::nullopt;
  DeviceIdentity identity = identify_bmc(*bmc, node, hosts);
  // The system that could not be read may be the host.
  const bool is_incomplete = result.output.find("\nincomplete\n") != std::string::npos;
  if (is_incomplete && identity.owner != DeviceOwner::own) return std::nullopt;
  return identity;
}

}  // namespace clusterd::agent
