#include "clusterd/ctl/drill/drill_hosts.h"

#include <algorithm>
#include <pugixml.hpp>
#include <sstream>

#include "clusterd/adapters/host/virsh.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/notices/ctl_drill.h"
#include "fencing/agent/agent_call.h"
#include "fencing/agent/bmc_sensors.h"

namespace clusterd::ctl::drill {
namespace {

// Returns the last word of the line of `virsh version` that begins with `label`.
std::string version_after(const std::string& output, std::string_view label) {
  std::istringstream lines(output);
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with(label)) return line.substr(line.rfind(' ') + 1);
  }
  return "";
}

}  // namespace

Result<std::string> DrillHosts::virsh(const std::string& node,
                                      std::vector<std::string> words) const {
  constexpr Duration kTimeout{20'000};
  if (node == self_) return host::run_virsh("qemu:///system", std::move(words), kTimeout);
  const auto declared = config_.nodes.find(node);
  const bool has_address = declared != config_.nodes.end() && !declared->second.address.empty();
  const std::string& address = has_address ? declared->second.address : node;
  return host::run_virsh(libvirt_uri(config_.cluster.migration.transport, address),
                         std::move(words), kTimeout);
}

HostTable DrillHosts::inspect(const std::vector<std::string>& nodes) const {
  HostTable hosts;
  for (const std::string& node : nodes) {
    HostIdentity& facts = hosts[node];
    const auto capabilities = virsh(node, {"capabilities"});
    pugi::xml_document xml;
    if (!capabilities || !xml.load_string(capabilities.value().c_str())) continue;
    facts.system = Uuid::parse(xml.first_element_by_path("capabilities/host/uuid").child_value());
    const auto versions = virsh(node, {"version", "--daemon"});
    if (!versions) continue;
    facts.libvirt = version_after(versions.value(), "Running against daemon:");
    facts.qemu = version_after(versions.value(), "Running hypervisor:");
  }
  return hosts;
}

StepOutcome DrillHosts::identify(const std::string& node, const std::string& device,
                                 const HostTable& hosts) const {
  const auto guid =
      agent::read_system_guid(config_.fence_devices.at(device), agent::agent_search_path(""));
  if (!guid) return skipped(notice::drill_device_unidentified(guid.error().message));
  const std::string owner = host_of_guid(guid.value(), hosts);
  if (owner == node) return passed(notice::drill_device_identified(node));
  if (!owner.empty()) return failed(notice::drill_device_swapped(device, node, owner));
  return skipped(
      notice::drill_device_unidentified(notice::drill_guid_unmatched(guid.value().str())));
}

// IPMI 2.0, section 20.8, reverses all bytes. SMBIOS 3.0, section 7.2.1, reverses those of each of
// the first three fields.
std::string host_of_guid(const Uuid& guid, const HostTable& hosts) {
  Uuid ipmi = guid;
  std::ranges::reverse(ipmi.bytes);
  Uuid smbios = guid;
  for (const auto& [first, last] : {std::pair(0, 4), std::pair(4, 6), std::pair(6, 8)}) {
    std::reverse(smbios.bytes.begin() + first, smbios.bytes.begin() + last);
  }
  std::vector<std::string> owners;
  for (const auto& [name, host] : hosts) {
    if (host.system == guid || host.system == ipmi || host.system == smbios) owners.push_back(name);
  }
  return owners.size() == 1 ? owners.front() : "";
}

}  // namespace clusterd::ctl::drill
