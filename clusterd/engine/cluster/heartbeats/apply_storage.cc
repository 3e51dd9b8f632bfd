#include "clusterd/engine/cluster/heartbeats/apply_storage.h"

#include <utility>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

void record_storage_change(ClusterState& state, NodeId id, const std::string& storage,
                           const StorageStatus& before, const StorageStatus& status) {
  const std::string name = node_name(state, id);
  const auto add_event = [&](Notice what) {
    record(state, EventKind::storage, id, std::nullopt, std::move(what));
  };
  if (status.lost && !before.lost) {
    add_event(notice::storage_lost(name, storage, status.problem));
  } else if (before.lost && !status.lost) {
    add_event(notice::storage_restored(name, storage));
  } else if (!status.problem.empty() && status.problem != before.problem && !status.lost) {
    add_event(notice::heartbeat_write_failed(name, storage, status.problem));
  }
}

// `before` is the node's previous report.
void update_storage_changes(NodeState& node, const std::map<std::string, StorageStatus>& before,
                            ClusterTime now) {
  std::erase_if(node.storage_changes,
                [&](const auto& change) { return !node.storages.contains(change.first); });
  for (const auto& [name, status] : node.storages) {
    const auto last = before.find(name);
    const bool known = last != before.end();
    if (known && last->second.lost == status.lost &&
        last->second.problem.empty() == status.problem.empty()) {
      continue;
    }
    const bool restored = known && last->second.lost && !status.lost;
    node.storage_changes[name] = {now, restored};
    if (restored) node.storage_recovered_at = now;
  }
}

// Records that a node outside the ring writes heartbeats.
void record_sign_of_life(ClusterState& state, NodeId id, const WatchedPeer& peer) {
  const std::string name = node_name(state, id);
  const Notice heartbeat = sign_of_life(state, id).value();
  if (peer.presence == Presence::dead) {
    record(state, EventKind::alarm, id, std::nullopt,
           notice::fenced_node_writes_heartbeat(name, heartbeat));
    return;
  }
  const auto& loss = state.nodes.at(id).loss;
  if (!loss) return;  // it was shut down cleanly
  record(state, EventKind::storage, id, std::nullopt,
         notice::node_isolated_but_alive(name, heartbeat));
  const auto failover = state.failovers.find(loss->failover);
  if (failover != state.failovers.end()) failover->second.cut_off[id] = heartbeat;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportStorage& body) {
  ClusterState& state = entry.state;
  const Member* member = synced_member(state, entry.sender);
  if (member == nullptr) return notice::sender_not_synced();
  if (member->incarnation != entry.message.incarnation) return notice::sender_not_member();
  FlatSet<NodeId> known_alive;
  for (const auto& [storage, status] : body.storages) {
    for (const auto& [id, peer] : status.alive) {
      if (sign_of_life(state, id)) known_alive.insert(id);
    }
  }
  const auto before = std::exchange(state.nodes.at(entry.sender).storages, body.storages);
  update_storage_changes(state.nodes.at(entry.sender), before, state.time);
  for (const auto& [storage, status] : body.storages) {
    const auto last = before.find(storage);
    record_storage_change(state, entry.sender, storage,
                          last == before.end() ? StorageStatus{} : last->second, status);
    for (const auto& [id, peer] : status.alive) {
      if (is_current(state, id, peer) && known_alive.insert(id).second) {
        record_sign_of_life(state, id, peer);
      }
    }
  }
  return {};
}

}  // namespace clusterd
