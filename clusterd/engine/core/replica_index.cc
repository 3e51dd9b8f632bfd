#include "clusterd/engine/core/replica_index.h"

#include <algorithm>

#include "clusterd/engine/core/queries.h"

namespace clusterd {
namespace {

ReplicaIndex::Vm index_row(const ClusterState& state, const VmId& id, const VmState& vm,
                           const NodeBoot& self) {
  const bool awaited = vm.awaiting.contains(self.node);
  const auto holder = vm.holders.find(self);
  if (holder == vm.holders.end()) return {id, &vm, nullptr, nullptr, awaited};
  return {id, &vm, &holder->second, health_policy(state, vm), awaited};
}

bool is_busy(const VmState& vm) {
  return vm.operation || vm.stale_target;
}

}  // namespace

void ReplicaIndex::read(const ClusterState& state, const NodeBoot& self, Incarnation incarnation) {
  vms.clear();
  busy.clear();
  for (const auto& [id, vm] : state.vms) {
    vms.push_back(index_row(state, id, vm, self));
    if (is_busy(vm)) busy.push_back(vms.back());
  }
  read_nodes(state, self, incarnation);
}

void ReplicaIndex::update(const ClusterState& state, const NodeBoot& self, Incarnation incarnation,
                          const VmId& changed) {
  Vm& vm = *std::ranges::lower_bound(vms, changed, {}, &Vm::id);
  vm = index_row(state, changed, *vm.state, self);
  auto place = std::ranges::lower_bound(busy, changed, {}, &Vm::id);
  if (place != busy.end() && place->id == changed) place = busy.erase(place);
  if (is_busy(*vm.state)) busy.insert(place, vm);
  read_nodes(state, self, incarnation);
}

void ReplicaIndex::read_nodes(const ClusterState& state, const NodeBoot& self,
                              Incarnation incarnation) {
  position = state.position;
  synced.clear();
  for (const auto& [id, member] : state.view.members) {
    if (member.phase == MemberPhase::synced) synced.push_back(id);
  }
  lost.clear();
  under_power_operation.clear();
  for (const auto& [id, node] : state.nodes) {
    if (node.loss) lost.push_back(id);
    if (node.power) under_power_operation.push_back(id);
  }
  const Member* member = synced_member(state, self.node);
  is_synced = member != nullptr && member->incarnation == incarnation;
  coordinates = coordinator(state) == self.node;
}

}  // namespace clusterd
