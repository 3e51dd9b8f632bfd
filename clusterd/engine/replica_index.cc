#include "clusterd/engine/replica_index.h"

#include "clusterd/engine/lease.h"
#include "clusterd/engine/queries.h"

namespace clusterd {

void ReplicaIndex::read(const ClusterState& state, const Host& self, Incarnation run) {
  vms.clear();
  busy.clear();
  for (const auto& [id, vm] : state.vms) {
    vms.push_back({id, &vm, vm.holders.contains(self), vm.awaiting.contains(self.node)});
    if (vm.operation || vm.leftover) busy.push_back(vms.back());
  }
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
  is_synced = member != nullptr && member->incarnation == run;
  coordinates = coordinator(state) == self.node;
  guarded = is_synced && is_guarded(state, self.node);
  ping_every = clusterd::ping_every(state);
}

}  // namespace clusterd
