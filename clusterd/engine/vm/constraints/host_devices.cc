#include "clusterd/engine/vm/constraints/host_devices.h"

#include <algorithm>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/model/config/exclusive_needs.h"
#include "clusterd/notices/host_devices.h"

namespace clusterd {
namespace {

// Copies the configuration when the first VM differs.
void add_changed_devices(const ClusterState& state, const VmState& vm,
                         std::optional<Configuration>& config) {
  const std::optional<DomainFacts>& effective = vm.definition.effective;
  const VmDeclaration* declaration = effective ? vm_declaration(state, vm) : nullptr;
  if (declaration == nullptr) return;
  if (exclusive_needs(effective->devices) == exclusive_needs(declaration->domain.devices)) return;
  if (!config) config = state.config;
  config->vms[vm.name].domain = *effective;
}

std::set<Need> exclusive_needs_of(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  const DomainFacts* domain = vm == state.vms.end() ? nullptr : effective_domain(state, vm->second);
  return domain == nullptr ? std::set<Need>() : exclusive_needs(domain->devices);
}

}  // namespace

std::optional<Configuration> with_changed_devices(const ClusterState& state) {
  std::optional<Configuration> config;
  for (const auto& [id, vm] : state.vms.in(VmSet::redefined))
    add_changed_devices(state, vm, config);
  return config;
}

Relations relations_of(const ClusterState& state) {
  const std::optional<Configuration> config = with_changed_devices(state);
  return Relations(config ? *config : state.config);
}

Relations relations_on(const ClusterState& state, const VmId& vm, NodeId node) {
  std::optional<Configuration> config;
  add_changed_devices(state, state.vms.at(vm), config);
  for (const auto& [id, other] : state.vms.in(VmSet::redefined)) {
    const auto is_there = [&](const auto& holder) { return holder.first.node == node; };
    if (std::ranges::any_of(other.holders, is_there)) add_changed_devices(state, other, config);
  }
  return Relations(config ? *config : state.config);
}

std::optional<Notice> contested_need(const ClusterState& state, const VmId& vm, const VmId& other) {
  for (const Need& need : exclusive_needs_of(state, vm)) {
    for (const Need& theirs : exclusive_needs_of(state, other)) {
      if (!needs_collide(need, theirs)) continue;
      const std::string& name = state.vms.at(other).name;
      return need.kind == NeedKind::tcp_port ? notice::excluded_port(need.name, name)
                                             : notice::excluded_host_device(need.name, name);
    }
  }
  return std::nullopt;
}

}  // namespace clusterd
