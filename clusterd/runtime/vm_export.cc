#include "clusterd/runtime/vm_export.h"

#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/ip_address.h"
#include "clusterd/model/api/vm_export.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/serialization.h"
#include "clusterd/notices/core.h"

namespace clusterd {
namespace {

// Calls `visit` with each declared address of the VM, without its prefix length.
template <class Visit>
void for_each_guest_address(const VmDeclaration& vm, const Visit& visit) {
  for (const auto& [interface, network] : vm.hardware.networks) {
    for (const std::string& text : network.address) {
      const auto address = IpAddress::parse(std::string_view(text).substr(0, text.find('/')));
      if (address) visit(*address);
    }
  }
}

}  // namespace

Configuration excerpt_for_vm(const Configuration& config, const std::string& name) {
  Configuration excerpt = without_memos(config);
  excerpt.vms.clear();
  excerpt.domain_xml.clear();
  const auto add = [&](VmDeclarations::const_iterator vm) {
    excerpt.vms.adopt(vm);
    const auto xml = config.domain_xml.find(vm->second.domain.xml);
    if (xml != config.domain_xml.end()) excerpt.domain_xml.adopt(xml);
  };
  add(config.vms.find(name));
  // Only clusterctl compares the addresses of VMs (config/guest_checks.h).
  std::set<IpAddress> own;
  for_each_guest_address(config.vms.at(name), [&](const IpAddress& one) { own.insert(one); });
  if (own.empty()) return excerpt;
  for (auto vm = config.vms.begin(); vm != config.vms.end(); ++vm) {
    for_each_guest_address(vm->second, [&](const IpAddress& one) {
      if (own.contains(one)) add(vm);
    });
  }
  return excerpt;
}

ControlReply vm_export_reply(const ExportDomain& request, const ClusterState& state) {
  const auto declared = state.config.vms.find(request.name);
  if (declared == state.config.vms.end()) {
    return {ReplyCode::rejected, {notice::unknown_vm(request.name)}};
  }
  const DomainFacts& domain = declared->second.domain;
  const VmState& vm = state.vms.at(domain.uuid);
  const VmExport exported{
      {state.config.domain_xml.at(domain.xml).text(), vm.definition.changes, vm.disks.known},
      excerpt_for_vm(state.config, request.name)};
  return {ReplyCode::done, {}, serialized(exported)};
}

}  // namespace clusterd
