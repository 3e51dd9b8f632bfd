#include "clusterd/engine/kernel/replica_index.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

ReplicaIndex::Vm ReplicaIndex::row(const VmId& id, const VmState& vm, const NodeBoot& self) {
  const auto holder = vm.holders.find(self);
  const ObservedState* held = holder == vm.holders.end() ? nullptr : &holder->second;
  return {id, &vm, held, vm.awaiting.contains(self.node)};
}

void ReplicaIndex::read(const ClusterState& state, const NodeBoot& self, Incarnation incarnation) {
  busy.clear();
  for (const auto& [id, vm] : state.vms.in(VmSet::busy)) busy.push_back(row(id, vm, self));
  read_nodes(state, self, incarnation);
}

void ReplicaIndex::update(const ClusterState& state, const NodeBoot& self, Incarnation incarnation,
                          const std::vector<VmId>& changed) {
  for (const VmId& id : changed) {
    auto place = std::ranges::lower_bound(busy, id, {}, &Vm::id);
    if (place != busy.end() && place->id == id) place = busy.erase(place);
    const auto vm = state.vms.find(id);
    if (vm != state.vms.end() && is_in(VmSet::busy, vm->second)) {
      busy.insert(place, row(id, vm->second, self));
    }
  }
  read_nodes(state, self, incarnation);
}

void ReplicaIndex::read_nodes(const ClusterState& state, const NodeBoot& self,
                              Incarnation incarnation) {
  position = state.position;
  synced.clear();
  for (const auto& [id, member] : state.view.voters) {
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
