// What hosts say of shared storage (R26): who lost it, and who writes there although the ring has
// lost him.
#include <utility>

#include "clusterd/engine/apply_detail.h"
#include "clusterd/engine/heartbeat.h"

namespace clusterd::apply_detail {
namespace {

// What changed in one host's word about one storage, for the history.
void tell_changes(ClusterState& state, NodeId id, const std::string& storage,
                  const StorageWord& before, const StorageWord& word) {
  const std::string name = node_name(state, id);
  const auto tell = [&](const std::string& text) {
    record(state, EventKind::storage, id, std::nullopt, text);
  };
  if (word.lost && !before.lost) {
    tell(name + " has lost " + storage + ": " + word.problem +
         "; its VMs stay, and it gets none that requires " + storage);
  } else if (before.lost && !word.lost) {
    tell(name + " can use " + storage + " again");
  } else if (!word.problem.empty() && word.problem != before.problem && !word.lost) {
    tell(name + " writes no heartbeats on " + storage + ": " + word.problem);
  }
}

void tell_alive(ClusterState& state, NodeId id, const WatchedHost& host) {
  const std::string name = node_name(state, id);
  const std::string witness = sign_of_life(state, id);
  if (host.presence == Presence::dead) {
    record(state, EventKind::alarm, id, std::nullopt,
           "false death proof: " + name + " was proven dead and lives, " + witness +
               ": its VMs may run twice, switch it off by hand");
    return;
  }
  const auto& loss = state.nodes.at(id).loss;
  if (!loss) return;  // it said goodbye
  record(state, EventKind::storage, id, std::nullopt, name + " is cut off, not dead: " + witness);
  const auto failover = state.failovers.find(loss->failover);
  if (failover != state.failovers.end()) failover->second.cut_off[id] = witness;
}

}  // namespace

std::string on(Entry& entry, const TellStorage& body) {
  ClusterState& state = entry.state;
  const Member* member = synced_member(state, entry.sender);
  if (member == nullptr) return "only a synced member may say this";
  if (member->incarnation != entry.message.incarnation) return "an earlier daemon said this";
  FlatSet<NodeId> known;
  for (const auto& [id, node] : state.nodes) {
    if (!sign_of_life(state, id).empty()) known.insert(id);
  }
  const auto before = std::exchange(state.nodes.at(entry.sender).storages, body.storages);
  for (const auto& [storage, word] : body.storages) {
    const auto last = before.find(storage);
    tell_changes(state, entry.sender, storage, last == before.end() ? StorageWord{} : last->second,
                 word);
    for (const auto& [id, host] : word.alive) {
      if (is_current(state, id, host) && known.insert(id).second) tell_alive(state, id, host);
    }
  }
  return {};
}

}  // namespace clusterd::apply_detail
