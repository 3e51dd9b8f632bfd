#include "clusterd/engine/cluster/fencing/apply_census.h"

#include "clusterd/engine/cluster/fencing/census.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const ReportCensus& body) {
  ClusterState& state = entry.state;
  if (auto rejection = upgrade_blocker(state, kCensusLevel)) return rejection;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  const auto found = state.nodes.find(body.node);
  if (found == state.nodes.end()) return unknown_node_notice(state, node_name(state, body.node));
  NodeState& node = found->second;
  const CensusRecord* last = current_census(node);
  if (!node.daemon_down_since || body.asked < *node.daemon_down_since || body.asked > state.time ||
      (last != nullptr && body.asked < last->asked)) {
    return notice::daemon_down_census_outdated();
  }
  const bool agrees =
      last != nullptr && last->found == body.found && body.asked <= last->asked + kCensusLifetime;
  node.census = CensusRecord{body.found, body.asked, agrees ? last->since : state.time};
  return std::nullopt;
}

}  // namespace clusterd
