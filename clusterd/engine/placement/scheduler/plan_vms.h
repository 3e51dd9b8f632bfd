// Plans which VMs to start, stop and migrate.
//
// The plan is a pure function of the replicated state, so a new coordinator continues where the
// previous one stopped. Only the coordinator proposes the intents, the log entries that authorize
// these actions. `apply` checks each again, so a wrong plan can cost time but never safety (R6).
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/model/message.h"

namespace clusterd {

struct VmPlan {
  std::vector<Body> intents;            // StartVm, StopVm and MigrateVm, most important first
  std::vector<Placement> placements;    // all VMs that are waiting to start
  std::vector<Relocation> relocations;  // all VMs that have to leave their node
  std::optional<ClusterTime> next;      // when the plan changes even if the state does not
  // VMs stop in the reverse order of `start_after`. Maps the name of a VM to the name of a
  // dependent VM that has to stop first.
  std::map<std::string, std::string> stop_after;
};

// Returns the current plan. It has no intents unless may_start(state). With Detail::omit, only the
// intents and `next` are complete.
[[nodiscard]] VmPlan plan_vms(const ClusterState& state, ClusterTime now,
                              Detail detail = Detail::full);

// Returns the starts of the plan that wait only for a slot of parallel_starts_per_node, in order.
[[nodiscard]] std::vector<StartVm> queued_starts(const ClusterState& state, const VmPlan& plan);

// Returns whether the VM needs a node, and nothing delays its start. The VM must exist.
[[nodiscard]] bool is_start_due(const ClusterState& state, const VmId& id, ClusterTime now);

}  // namespace clusterd
