#include "clusterd/engine/placement/reserve/decision.h"

#include "clusterd/notices/admin.h"

namespace clusterd {

Decision decision_for(const ClusterState& state) {
  return {state.position.epoch, state.config.version, state.admitted};
}

std::optional<Notice> check_decision(const ClusterState& state,
                                     const std::optional<Decision>& decision) {
  const bool current = decision && decision->epoch == state.position.epoch &&
                       decision->config == state.config.version &&
                       decision->admitted == state.admitted;
  if (!current) return notice::proposal_stale();
  return decision->denial;
}

void count_admission(ClusterState& state, std::uint64_t command) {
  state.admitted = {state.admitted.count + 1, command};
}

}  // namespace clusterd
