// Store: the replicated state on the local disk, as one snapshot and the log entries after it.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/cluster/membership.h"
#include "clusterd/model/cluster/store.h"

namespace clusterd {

using StoreEvent = std::variant<StoreSynced>;

struct StoredState {
  StoreCondition condition = StoreCondition::blank;
  std::string problem;               // why the state is lost, for the log
  std::string snapshot;              // empty unless intact
  std::vector<std::string> records;  // log entries after the snapshot, in order
  std::string write_problem{};       // if not empty, why the store cannot be written
};

class Store {
 public:
  virtual ~Store() = default;

  // Reads the snapshot and the log. A torn last record was never acknowledged and is removed. Any
  // other damage to an initialized store gives StoreCondition::state_lost (R11). A failed write
  // gives StoredState::write_problem. Fails if the directory cannot be read at all.
  [[nodiscard]] virtual Result<StoredState> load() = 0;
  // Durably writes a temporary file of this size and deletes it. Fails if the disk has no room or
  // cannot be written. This and load() are called only while the store is not in use, by one
  // thread at a time.
  [[nodiscard]] virtual Status try_write(std::size_t bytes) = 0;
  // The record is not durable until a sync. After an error, the store must not be used again.
  [[nodiscard]] virtual Status append(std::string_view record) = 0;
  // Makes the appended records durable without blocking, and posts StoreSynced{upto}.
  virtual void sync(LogIndex upto) = 0;
  // Atomically and durably replaces the snapshot and the log. The first call marks the store as
  // initialized. Before it returns, it posts the replies to all earlier syncs and then, if `upto`
  // is set, StoreSynced{*upto}. All later replies refer to the new log.
  [[nodiscard]] virtual Status install(std::string_view snapshot, std::optional<LogIndex> upto) = 0;
  // Replaces the snapshot and the log like install(), but without blocking. `records` are all that
  // were appended after the state in `snapshot`, and begin the new log. The store loads the same
  // state before and after. A failure to write is reported by the next append() or sync().
  [[nodiscard]] virtual Status compact(std::string snapshot,
                                       const std::vector<std::string>& records) = 0;
  // Renames the snapshot and the log to *.diverged and saves `state` as state.diverged, replacing
  // earlier such files. This store must not be used again, and the next load() reports state_lost.
  [[nodiscard]] virtual Status move_aside(std::string_view state) = 0;
};

}  // namespace clusterd
