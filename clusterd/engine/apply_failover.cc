// Failover records: opened when hosts with VMs are lost, over when those run again.
#include <algorithm>

#include "clusterd/engine/apply_detail.h"
#include "clusterd/engine/state_size.h"

namespace clusterd::apply_detail {

void open_failover(ClusterState& state, const FlatSet<NodeId>& lost, ClusterTime ring,
                   NodeId planner) {
  FailoverRecord failover;
  failover.id = state.position.epoch.value;
  while (state.failovers.contains(failover.id)) ++failover.id;
  failover.epoch = state.position.epoch;
  failover.ring = ring;
  failover.activated = state.time;
  failover.coordinator = planner;
  for (const NodeId& id : lost) {
    const NodeState& node = state.nodes.at(id);
    for (auto& [vm_id, vm] : state.vms) {
      const Host host{id, node.boot};
      if (!vm.holders.contains(host) || !should_run(vm)) continue;
      VmRecovery recovery;
      recovery.from = host;
      failover.vms.try_emplace(vm_id, recovery);
      failover.names.try_emplace(vm_id, vm.name);
      failover.fenced[id] = std::nullopt;
    }
  }
  if (failover.vms.empty()) return;
  for (const auto& [id, when] : failover.fenced) state.nodes.at(id).loss->failover = failover.id;
  for (const auto& [vm_id, recovery] : failover.vms) state.vms.at(vm_id).failover = failover.id;
  state.failovers.emplace(failover.id, std::move(failover));
  trim_failovers(state);
}

namespace {

bool active_in_view(const ClusterState& state, const VmState& vm) {
  return std::any_of(vm.holders.begin(), vm.holders.end(), [&](const auto& holder) {
    return is_active(holder.second.state) && in_view(state, holder.first);
  });
}

}  // namespace

void settle_failovers(ClusterState& state) {
  for (auto& [id, failover] : state.failovers) {
    if (failover.done) continue;
    const bool waiting =
        std::any_of(failover.vms.begin(), failover.vms.end(), [&](const auto& entry) {
          const auto vm = state.vms.find(entry.first);
          if (vm == state.vms.end() || vm->second.failover != failover.id) return false;
          return should_run(vm->second) && !active_in_view(state, vm->second);
        });
    // A host that came back before its proof ends the failover too: nothing was moved.
    if (waiting) continue;
    failover.done = true;
    record(state, EventKind::failover_done, std::nullopt, std::nullopt,
           "failover " + std::to_string(failover.id) + " is over");
  }
}

}  // namespace clusterd::apply_detail
