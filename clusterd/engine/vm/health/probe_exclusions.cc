#include "clusterd/engine/vm/health/probe_exclusions.h"

#include <algorithm>
#include <array>
#include <string_view>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"

namespace clusterd {
namespace {

constexpr auto kNone = std::string_view::npos;

// The options in which the ClusterLabs fence agents take the host name of a device.
constexpr std::array<std::string_view, 4> kHostOptions = {"ip", "ipaddr", "host", "hostname"};

// Reduces "https://user@[fd00::1%eth0]:443/path" and its shorter forms to the host.
std::string host_of(std::string_view text) {
  if (const auto scheme = text.find("://"); scheme != kNone) text.remove_prefix(scheme + 3);
  text = text.substr(0, text.find('/'));
  if (const auto user = text.rfind('@'); user != kNone) text.remove_prefix(user + 1);
  if (text.starts_with('[')) {
    text = text.substr(1, text.find(']') - 1);
  } else if (text.find(':') == text.rfind(':')) {
    text = text.substr(0, text.find(':'));
  }
  return trimmed(text.substr(0, text.find('%')));
}

void add_hosts(std::set<std::string>& hosts, const FenceDevice& device) {
  const auto has = [&](std::string_view key) { return device.options.contains(std::string(key)); };
  // Agents for a single BMC, such as fence_ipmilan, also take its address as the plug.
  const bool plug_is_host = std::none_of(kHostOptions.begin(), kHostOptions.end(), has);
  for (const auto& [key, value] : device.options) {
    const std::string host = host_of(value);
    const bool names_host =
        std::find(kHostOptions.begin(), kHostOptions.end(), key) != kHostOptions.end() ||
        (plug_is_host && (key == "plug" || key == "port")) || value.find("://") != kNone;
    if (!host.empty() && (names_host || IpAddress::parse(host))) hosts.insert(host);
  }
}

}  // namespace

ExcludeFromProbes hosts_excluded_from_probes(const Configuration& config) {
  ExcludeFromProbes hosts;
  for (const auto& [name, node] : config.nodes) {
    hosts.nodes.insert(node.address.empty() ? name : host_of(node.address));
  }
  for (const auto& [name, device] : config.fence_devices) add_hosts(hosts.fence_devices, device);
  return hosts;
}

}  // namespace clusterd
