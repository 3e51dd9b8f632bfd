#include "clusterd/ctl/drill/drill_hosts.h"

#include <pugixml.hpp>
#include <sstream>

#include "clusterd/adapters/host/virsh.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/model/config/libvirt_uri.h"
#include "clusterd/notices/ctl_drill.h"
#include "clusterd/notices/fencing.h"
#include "fencing/agent/device_check.h"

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
  HostUuids uuids;
  for (const auto& [name, host] : hosts) {
    if (host.system) uuids.emplace(name, *host.system);
  }
  const FenceDevice& declared = config_.fence_devices.at(device);
  if (bmc_protocol(declared.agent) == BmcProtocol::none) {
    return skipped(notice::drill_device_unidentified(notice::drill_device_no_bmc(declared.agent)));
  }
  const agent::CheckedDevices checked = agent::check_device_now({device, declared}, node, uuids);
  const auto found = checked.checks.devices.find(device);
  if (found == checked.checks.devices.end()) {
    return skipped(notice::drill_device_unidentified(checked.errors.at(device)));
  }
  const DeviceIdentity& identity = found->second;
  switch (identity.owner) {
    case DeviceOwner::own:
      return passed(notice::drill_device_identified(node));
    case DeviceOwner::other:
      return failed(notice::drill_device_swapped(device, node, identity.other_node));
    case DeviceOwner::ambiguous:
      return failed(notice::device_has_several_systems(device, node));
    case DeviceOwner::unknown:
      break;
  }
  return skipped(notice::drill_device_unidentified(notice::drill_guid_of_no_node()));
}

}  // namespace clusterd::ctl::drill
