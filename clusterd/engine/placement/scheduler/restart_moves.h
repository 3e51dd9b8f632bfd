// Identifies the VMs that move to another node by a stop and a start.
//
// A live migration holds its room because its target is a holder. A move by restart has no holder
// there until its start is logged, so every plan reserves its room instead (R27). This depends only
// on the replicated state, and therefore survives a change of the coordinator.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the node that the VM is leaving, from the entry that stops it until the entry that starts
// it again. Returns nullopt for every other VM, including one that restarts in place or fails over.
[[nodiscard]] inline std::optional<NodeId> moving_from(const ClusterState& state,
                                                       const VmState& vm) {
  const bool stopping = vm.operation && vm.operation->kind == VmOpKind::stop;
  const bool stopped = vm.holders.empty() && vm.last_host;
  if (!should_run(vm) || !(stopping || stopped)) return std::nullopt;
  const NodeId from = stopping ? vm.operation->executor.node : vm.last_host->node;
  const auto node = state.nodes.find(from);
  const bool drained = node != state.nodes.end() && node->second.maintenance;
  switch (stopping ? vm.operation->cause : vm.next_cause) {
    case Cause::maintenance:  // also for `vm migrate`
    case Cause::evacuation:
    case Cause::io_error:
    case Cause::relocation:
      return from;
    case Cause::unhealthy: {
      const HealthPolicy* health = health_policy(state, vm);
      const bool relocates = health != nullptr && health->on_unhealthy == OnUnhealthy::relocate;
      return relocates || drained ? std::optional(from) : std::nullopt;
    }
    case Cause::restart_in_place:
    case Cause::restart_command:
      return drained ? std::optional(from) : std::nullopt;
    case Cause::desired:
    case Cause::preempted:
    case Cause::node_lost:
    case Cause::node_rebooted:
    case Cause::migrate_command:  // this cause and the following ones belong to live migrations
    case Cause::failback:
    case Cause::balance:
    case Cause::placement_rule:
    case Cause::make_room:
      break;
  }
  return std::nullopt;
}

}  // namespace clusterd
