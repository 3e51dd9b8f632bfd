#include "clusterd/engine/log/replica.h"

#include <algorithm>
#include <utility>

#include "clusterd/model/cluster/node_name.h"
#include "clusterd/notices/replica.h"

namespace clusterd {

Replica::Replica(ClusterState state, StoreCondition condition, ClusterTime wall, Instant now)
    : state_(std::move(state)),
      condition_(condition),
      wall_at_start_(wall),
      time_advanced_at_(now),
      sync_requested_(state_.position.index),
      durable_(state_.position.index) {
  state_.settle();
}

Applied Replica::apply_entry(StepContext& context, const LogEntry& entry, VmScope& changed) {
  const Body& body = entry.message.body;
  const ClusterTime time_before = state_.time;
  const ClusterTime estimate = cluster_time(context.now());
  const bool creates_cluster = state_.cluster == ClusterId{};
  const Position before = state_.position;
  state_.settle();  // a replica that was restored from a checkpoint has no summaries yet
  Applied applied = apply(state_, entry);
  state_.settle();

  const auto touched = state_.vms.changed_since(before);
  index_valid_ = index_valid_ && touched;
  if (index_valid_)
    index_.update(state_, context.self_boot(), context.self().incarnation, *touched);
  if (!touched) {
    changed.add(VmScope::all());
  } else {
    for (const VmId& id : *touched) changed.add(id);
  }
  if (state_.time != time_before || wall_at_start_) {
    // Falling back to each stamp would lose the time that its entry took to arrive. The limit keeps
    // a fast clock from running away from the log.
    constexpr Duration kMaxLead{100};
    lead_ =
        wall_at_start_ ? Duration(0) : std::clamp(estimate - state_.time, Duration(0), kMaxLead);
    time_advanced_at_ = context.now();
  }
  wall_at_start_.reset();

  if (applied.rejection) {
    context.log(notice::log_entry_rejected(state_.position.index.value,
                                           node_name(state_, entry.author()), *applied.rejection));
  }
  if (entry.message.incarnation == context.self().incarnation) {
    const auto* barrier = std::get_if<SnapshotBarrier>(&body);
    if (applied.rejection) {
      context.proposal_rejected(body);
    } else if (barrier != nullptr) {
      context.emit(SendSnapshot{barrier->mark});
    }
  }
  if (creates_cluster) {
    // Only a snapshot marks the store as initialized.
    condition_ = StoreCondition::intact;
    sync_requested_ = state_.position.index;
    context.emit(InstallState{sync_requested_});
  } else {
    context.emit(AppendToLog{});
  }
  return applied;
}

void Replica::replace(StepContext& context, ClusterState snapshot,
                      const std::vector<LogEntry>& entries) {
  state_ = std::move(snapshot);
  index_valid_ = false;
  state_.settle();
  for (const LogEntry& entry : entries) {
    apply(state_, entry);
    state_.settle();
  }
  time_advanced_at_ = context.now();
  wall_at_start_.reset();
  condition_ = StoreCondition::intact;
}

// The snapshot counts as durable at once: the driver ends the daemon if it cannot be saved.
void Replica::save_snapshot(StepContext& context) {
  installing_ = durable_ = sync_requested_ = state_.position.index;
  context.emit(InstallState{sync_requested_});
}

void Replica::on(StepContext& context, const StoreSynced& event) {
  // A failed fsync is never retried on the same file (R11). Restart from the durable state.
  if (!event.ok) return context.emit(Exit{1, notice::exit_store_failed(event.problem)});
  // Ignore replies about the log that a snapshot has replaced.
  if (installing_ && event.upto != *installing_) return;
  installing_.reset();
  durable_ = std::max(durable_, event.upto);
}

void Replica::sync_if_demanded(StepContext& context) {
  if (state_.durable_floor > sync_requested_) request_sync(context);
}

void Replica::sync_lazily(StepContext& context) {
  if (state_.position.index <= sync_requested_ || condition_ != StoreCondition::intact) {
    unsynced_since_.reset();
    return;
  }
  if (!unsynced_since_) unsynced_since_ = context.now();
  if (context.now() - *unsynced_since_ >= kLazySyncDelay) {
    request_sync(context);
  } else {
    context.wake_at(*unsynced_since_ + kLazySyncDelay);
  }
}

void Replica::request_sync(StepContext& context) {
  sync_requested_ = state_.position.index;
  unsynced_since_.reset();
  context.emit(SyncLog{sync_requested_});
}

const ReplicaIndex& Replica::index(const NodeIdentity& self) const {
  if (!index_valid_) [[unlikely]] {
    index_.read(state_, {self.node, self.boot}, self.incarnation);
    index_valid_ = true;
  }
  return index_;
}

ClusterTime Replica::cluster_time(Instant now) const {
  // The time on disk did not advance while the daemon was down, but the wall clock did.
  const ClusterTime base = std::max(state_.time, wall_at_start_.value_or(state_.time));
  return base + lead_ + (now - time_advanced_at_);
}

}  // namespace clusterd
