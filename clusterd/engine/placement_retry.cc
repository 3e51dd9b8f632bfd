// Applies the rules of start_retry.h to a party. An affinity group is kept off a node only if the
// rules keep all of its requested members off it: one broken VM must not keep the others down.
#include <algorithm>

#include "clusterd/engine/placement_detail.h"
#include "clusterd/engine/start_retry.h"

namespace clusterd::placement_detail {

std::optional<Exclusion> start_exclusion(const PlacementInput& input, const Party& party,
                                         NodeId node, Detail detail) {
  std::optional<Exclusion> exclusion;
  for (const Traveller& member : party.members) {
    if (member.companion) continue;
    exclusion = clusterd::start_exclusion(input.state, *member.state, node, input.now, detail);
    if (!exclusion) break;
  }
  return exclusion;
}

std::uint64_t retry_rank(const PlacementInput& input, const Party& party, NodeId node) {
  std::uint64_t rank = 0;
  for (const Traveller& member : party.members) {
    // An error from before the VM last ran does not override the target of `vm migrate`.
    if (member.demand.stay_on == node && !member.state->failures.starts.since) continue;
    rank = std::max(rank, clusterd::retry_rank(input.state, *member.state, node, input.now));
  }
  return rank;
}

bool may_preempt_on(const PlacementInput& input, const Party& party, NodeId node) {
  return std::any_of(party.members.begin(), party.members.end(), [&](const Traveller& member) {
    return !member.companion &&
           clusterd::may_preempt_on(input.state, *member.state, node, input.now);
  });
}

std::vector<std::size_t> start_order(const std::vector<Party>& parties) {
  std::vector<std::size_t> order(parties.size());
  for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
  std::stable_sort(order.begin(), order.end(), [&](std::size_t a, std::size_t b) {
    return last_start_failure(*parties[a].members.front().state) <
           last_start_failure(*parties[b].members.front().state);
  });
  return order;
}

}  // namespace clusterd::placement_detail
