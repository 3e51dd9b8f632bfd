// StartQueue holds the starts that the last plan has placed, and that wait only for a slot of
// parallel_starts_per_node. The coordinator fills free slots from it between two plans, so that a
// start does not cost a new placement of all waiting VMs (docs/design/placement.md#paced-planning).
//
// The plan has reserved capacity for every queued start, so the starts fit in any order.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"

namespace clusterd {

class StartQueue {
 public:
  // Replaces the content with the result of a new plan. The caller proposes its `intents`.
  void refill(const std::vector<Body>& intents, const std::vector<StartVm>& queued);
  // Records that a StartVm has been applied or rejected.
  void on_applied(const StartVm& start) { proposed_.erase(start.vm); }
  // Returns whether a proposed start is not in the log yet.
  [[nodiscard]] bool has_proposals() const { return !proposed_.empty(); }

  // Removes and returns the next starts for all free slots; the caller proposes them. A start that
  // is no longer due or allowed is dropped, and left to the next plan.
  [[nodiscard]] std::vector<StartVm> take(const ClusterState& state, ClusterTime now);

  CLUSTERD_FIELDS(s.queued_, s.proposed_);

 private:
  std::map<NodeId, std::vector<StartVm>> queued_;  // the next start of each node is the last
  std::map<VmId, NodeId> proposed_;
};

}  // namespace clusterd
