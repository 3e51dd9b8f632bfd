// Builds the controller's starting point from the store, by replaying the log on the snapshot. If
// the store is damaged or a newer clusterd wrote it, the state is lost: the node joins with an
// empty state and does not count towards the majority that makes a state trusted (R10, R11).
#pragma once

#include <cstddef>
#include <optional>

#include "clusterd/base/result.h"
#include "clusterd/engine/controller.h"
#include "clusterd/ports/hypervisor.h"
#include "clusterd/ports/store.h"

namespace clusterd {

struct Loaded {
  StartingPoint start;
  std::size_t records = 0;        // replayed after the snapshot
  std::optional<Notice> problem;  // why the state is lost
  bool too_new = false;           // a newer clusterd wrote the store, so it must not be overwritten
};

// Returns the contents of the store. Sets StoredState::write_problem if a trial write fails. Fails
// if the store cannot be read at all.
[[nodiscard]] Result<StoredState> read_store(Store& store);
// Replays the log. `wall` is the current wall-clock time (R15), and `known` is the highest
// supported feature level. Damage is reported in Loaded::problem.
[[nodiscard]] Loaded start_from(const StoredState& stored, const Hypervisor& hypervisor,
                                ClusterTime wall, std::uint32_t known = kFeatureLevel);
// Calls read_store() and then start_from().
[[nodiscard]] Result<Loaded> load(Store& store, const Hypervisor& hypervisor, ClusterTime wall,
                                  std::uint32_t known = kFeatureLevel);

}  // namespace clusterd
