// This host's heartbeats on shared storage, and what it tells of the others' (R26).
#include "clusterd/engine/controller_impl.h"
#include "clusterd/engine/heartbeat.h"

namespace clusterd {

void Controller::Impl::on(const StorageSeen& event) {
  storages[event.storage] = event;
  storages_looked.reset();
}

// As the port told last. A new daemon that has heard nothing yet takes nothing back.
std::map<std::string, StorageWord> Controller::Impl::storage_words() const {
  const auto& known = state.nodes.at(self.node).storages;
  std::map<std::string, StorageWord> words;
  for (const auto& [name, storage] : heartbeat->storages) {
    const auto told = storages.find(name);
    if (told == storages.end()) {
      if (const auto before = known.find(name); before != known.end()) words.insert(*before);
      continue;
    }
    StorageWord& word = words[name];
    word.lost = told->second.lost;
    word.problem = told->second.problem;
    for (const auto& [id, host] : told->second.hosts) {
      const auto asked = storage.others.find(id);
      if (asked == storage.others.end() || asked->second != host.host) continue;  // an old answer
      const bool in_ring = host.host.presence == Presence::in_ring;
      if (in_ring && !host.beats) word.unseen.insert(id);
      if (!in_ring && host.beats) word.alive.try_emplace(id, host.host);
    }
  }
  return words;
}

// The order follows the replica that this host has, whoever else follows it: one that is cut off
// goes on writing. Nothing is computed until something has changed.
void Controller::Impl::watch_storages() {
  const bool founded = state.cluster != ClusterId{};
  if (!founded || storages_looked == state.position) return;
  KeepHeartbeat order = heartbeat_order(state, self_host());
  if (heartbeat != order) {
    heartbeat = order;
    effects.push_back(std::move(order));
  }
  // Nobody becomes synced but by an entry.
  if (synced_here() && storage_words() != state.nodes.at(self.node).storages) {
    multicast_once(TellStorage{storage_words()});
  } else {
    storages_looked = state.position;
  }
}

}  // namespace clusterd
