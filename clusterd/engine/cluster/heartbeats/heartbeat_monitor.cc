#include "clusterd/engine/cluster/heartbeats/heartbeat_monitor.h"

#include <utility>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"

namespace clusterd {

void HeartbeatMonitor::on(StepContext&, const StorageObserved& event) {
  observed_[event.storage] = event;
  current_at_.reset();
}

void HeartbeatMonitor::skip_entry(StepContext& context, const Position& before) {
  if (current_at_ == before) current_at_ = context.state().position;
}

// The configuration follows the local replica even if this node is not synced, because an isolated
// node must keep writing its heartbeat.
void HeartbeatMonitor::reconcile(StepContext& context) {
  const ClusterState& state = context.state();
  if (state.cluster == ClusterId{} || current_at_ == state.position) return;
  ConfigureHeartbeat wanted = heartbeat_configuration(state, context.self_boot());
  if (configuration_ != wanted) {
    configuration_ = wanted;
    context.emit(std::move(wanted));
  }
  if (!context.synced()) return;
  const Statuses& reported = state.nodes.at(context.self().node).storages;
  if (Statuses current = statuses(reported); current != reported) {
    context.propose(ReportStorage{std::move(current)});
    return;
  }
  current_at_ = state.position;
}

HeartbeatMonitor::Statuses HeartbeatMonitor::statuses(const Statuses& reported) const {
  Statuses result;
  for (const auto& [name, storage] : configuration_->storages) {
    const auto observed = observed_.find(name);
    if (observed == observed_.end()) {
      // A new daemon keeps its predecessor's report until it has an observation of its own.
      if (const auto before = reported.find(name); before != reported.end()) result.insert(*before);
      continue;
    }
    StorageStatus& status = result[name];
    // Only a successful heartbeat ends a loss. Another error, as after a forced unmount, does not.
    const auto before = reported.find(name);
    const bool was_lost = before != reported.end() && before->second.lost;
    status.lost = observed->second.lost || (was_lost && !observed->second.problem.empty());
    status.problem = observed->second.problem;
    for (const auto& [id, other] : observed->second.peers) {
      const auto watched = storage.others.find(id);
      const bool outdated = watched == storage.others.end() || watched->second != other.peer;
      if (outdated) continue;
      const bool in_ring = other.peer.presence == Presence::in_ring;
      if (in_ring && !other.writing) status.unseen.insert(id);
      if (!in_ring && other.writing) status.alive.try_emplace(id, other.peer);
    }
  }
  return result;
}

}  // namespace clusterd
