#include "clusterd/runtime/load.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "clusterd/codec/record.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/runtime.h"

namespace clusterd {
namespace {

constexpr std::size_t kMinFreeBytes = 1 << 20;

// Sets `loaded.problem` if the state cannot be used.
void replay(const StoredState& stored, std::uint32_t known, Loaded& loaded) {
  const auto too_new = [&](const std::string& level) {
    loaded.too_new = true;
    loaded.problem = notice::stored_state_too_new(level, known);
  };
  auto snapshot = decode_state(stored.snapshot, known);
  if (const auto* error = std::get_if<WireError>(&snapshot)) {
    if (error->fault == WireFault::version) return too_new(error->detail);
    loaded.problem = notice::stored_snapshot_damaged(error->message());
    return;
  }
  ClusterState& state = loaded.start.state;
  state = std::move(std::get<ClusterState>(snapshot));
  std::size_t number = 0;
  for (const std::string& bytes : stored.records) {
    ++number;
    auto record = decode_record(bytes, known);
    if (const auto* error = std::get_if<WireError>(&record)) {
      loaded.problem = notice::stored_record_damaged(number, error->message());
      return;
    }
    auto& entry = std::get<Record>(record);
    state.settle();  // without the summaries, each entry would take time for all VMs
    apply(state, LogEntry{entry.sender, std::move(entry.message), entry.digest});
    // An older daemon can decode the entry that raises the level, but would misread later ones.
    if (state.feature_level > known) return too_new(std::to_string(state.feature_level));
  }
}

}  // namespace

Result<StoredState> read_store(Store& store) {
  auto stored = store.load();
  if (!stored) return stored.error().in("cannot load the state");
  StoredState found = std::move(stored).value();
  if (!found.write_problem.empty()) return found;
  // A daemon that cannot write would be synced, fail at its first entry and restart, indefinitely.
  const Status written = store.try_write(std::max(kMinFreeBytes, found.snapshot.size() * 2));
  if (!written) found.write_problem = written.error().message;
  return found;
}

Loaded start_from(const StoredState& stored, const Hypervisor& hypervisor, ClusterTime wall,
                  std::uint32_t known) {
  Loaded loaded;
  loaded.start.condition = stored.condition;
  loaded.start.guarded = hypervisor.protected_vms();
  loaded.start.wall = wall;
  if (!stored.problem.empty()) loaded.problem = notice::external_message(stored.problem);
  if (stored.condition == StoreCondition::intact) {
    replay(stored, known, loaded);
    if (!loaded.problem) {
      loaded.records = stored.records.size();
    } else {
      loaded.start.condition = StoreCondition::state_lost;
      loaded.start.state = ClusterState{};
    }
  }
  loaded.start.write_problem = stored.write_problem;
  if (!stored.write_problem.empty()) loaded.start.condition = StoreCondition::unwritable;
  return loaded;
}

Result<Loaded> load(Store& store, const Hypervisor& hypervisor, ClusterTime wall,
                    std::uint32_t known) {
  const auto stored = read_store(store);
  if (!stored) return stored.error();
  return start_from(stored.value(), hypervisor, wall, known);
}

}  // namespace clusterd
