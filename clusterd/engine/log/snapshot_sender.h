// SnapshotSender runs on the coordinator and transfers the state to joining members (R12). It sends
// a SnapshotBarrier; the replica sends the snapshot when it applies that entry.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// Returns whether a member is joining and may receive the state. A boot that is confirmed dead,
// another machine under the same node id, and a daemon that is too old may not.
[[nodiscard]] bool needs_snapshot(const ClusterState& state, NodeId id, const Member& member);

class SnapshotSender {
 public:
  void on_view_change() { served_.clear(); }
  // Restarts the timeout of the transfer.
  void on_progress(const StepContext& context) { moved_at_ = context.now(); }
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.epoch_, s.served_, s.moved_at_, s.next_barrier_);

 private:
  using Joiners = std::vector<std::pair<NodeId, Incarnation>>;

  // These describe the latest transfer.
  Epoch epoch_;
  Joiners served_;  // sorted
  Instant moved_at_;
  std::uint64_t next_barrier_ = 1;
};

}  // namespace clusterd
