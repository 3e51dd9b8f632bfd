// Replica owns this node's copy of the cluster state, and is its only writer. It also keeps the
// copy on disk up to date, and derives the cluster time from the log (R15).
#pragma once

#include <optional>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"
#include "clusterd/engine/log/apply.h"

namespace clusterd {

class Replica {
 public:
  Replica() = default;
  // `state` and `condition` come from the store. `wall` is the wall-clock time at `now`.
  Replica(ClusterState state, StoreCondition condition, ClusterTime wall, Instant now);

  // Applies an entry of the current view and epoch, and appends it to the log on disk. For a
  // SnapshotBarrier of this daemon, it also sends the snapshot. Adds to `changed` each VM whose
  // state or declaration may have changed.
  [[nodiscard]] Applied apply_entry(StepContext& context, const LogEntry& entry, VmScope& changed);
  // Replaces the state with a snapshot and the entries that followed it. Call save_snapshot() next.
  void replace(StepContext& context, ClusterState snapshot, const std::vector<LogEntry>& entries);
  void save_snapshot(StepContext& context);

  void on(StepContext& context, const StoreSynced& event);
  // Requests an fsync of the log now if an entry has raised the durable floor (demand_durable).
  void sync_if_demanded(StepContext& context);
  // Requests an fsync for all other entries after kLazySyncDelay.
  void sync_lazily(StepContext& context);

  [[nodiscard]] const ClusterState& state() const { return state_; }
  [[nodiscard]] const ReplicaIndex& index(const NodeIdentity& self) const;
  [[nodiscard]] StoreCondition condition() const { return condition_; }
  [[nodiscard]] LogIndex sync_requested() const { return sync_requested_; }
  [[nodiscard]] LogIndex durable() const { return durable_; }
  // Returns the local time at which an entry last advanced the cluster time.
  [[nodiscard]] Instant time_advanced_at() const { return time_advanced_at_; }
  [[nodiscard]] ClusterTime cluster_time(Instant now) const;

  CLUSTERD_FIELDS(s.state_, s.condition_, s.wall_at_start_, s.time_advanced_at_, s.sync_requested_,
                  s.durable_, s.installing_, s.unsynced_since_, s.lead_);

 private:
  void request_sync(StepContext& context);

  ClusterState state_;
  StoreCondition condition_ = StoreCondition::blank;
  std::optional<ClusterTime> wall_at_start_;  // empty once the cluster has supplied the time
  Instant time_advanced_at_;
  Duration lead_{0};  // of this node's estimate over the state's time, at time_advanced_at_
  LogIndex sync_requested_;
  LogIndex durable_;
  std::optional<LogIndex> installing_;     // the position of a snapshot that is being saved
  std::optional<Instant> unsynced_since_;  // of the oldest entry after sync_requested_
  mutable ReplicaIndex index_;             // not part of a checkpoint
  mutable bool index_valid_ = false;       // not part of a checkpoint
};

// The longest time between applying an entry and requesting its fsync. A power failure of all nodes
// loses no more history than this.
constexpr Duration kLazySyncDelay{1000};

}  // namespace clusterd
