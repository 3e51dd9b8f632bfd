// ReserveWatch caches the reserve (how many node failures fit the capacity) for status and metrics.
//
// It recomputes the reserve on demand after the state has changed, starting from the previous
// result. The result is only for display. Decisions use reserve_of(), which depends on the state
// alone.
#pragma once

#include <optional>

#include "clusterd/engine/placement/reserve/reserve.h"

namespace clusterd {

class ReserveWatch {
 public:
  // Limits the search to about 0.2 s, a fifth of the limit of reserve_of(), because a query or a
  // scrape waits for it. A longer search gives `unknown`.
  static constexpr std::uint64_t kSteps = 40'000'000;

  // Returns the reserve of `state`, or nullopt until the cluster is initialized.
  [[nodiscard]] const std::optional<Reserve>& current(const ClusterState& state, ClusterTime now);

 private:
  ReserveProver prover_{{.all_steps = kSteps}};
  std::optional<Position> position_;
  std::optional<Reserve> reserve_;
};

}  // namespace clusterd
