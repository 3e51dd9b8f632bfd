#include "clusterd/engine/cluster/fencing/census_taker.h"

#include <optional>

#include "clusterd/engine/cluster/fencing/census.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

// One lost reply leaves no gap between the lifetimes of the others.
constexpr Duration kCensusInterval = kCensusLifetime / 3;
// An ordinary restart of a daemon needs no census. They can still agree before the wait ends.
constexpr Duration kFirstCensus = kDaemonRestartWait - kCensusAgreement - kCensusLifetime;

// Returns the node to ask. While the daemons of several nodes are down, none of them is fenced.
std::optional<NodeId> node_to_ask(const ClusterState& state) {
  std::optional<NodeId> found;
  for (const NodeId id : state.view.daemon_down) {
    if (!state.nodes.contains(id) || !needs_census(state, id)) continue;
    if (found) return std::nullopt;
    found = id;
  }
  return found;
}

}  // namespace

// A daemon can stay down for days, so an unchanged census is logged only while a fence needs it.
void CensusTaker::on(StepContext& context, const ReportCensus& event) {
  const ClusterState& state = context.state();
  if (!context.is_coordinator() || node_to_ask(state) != event.node) return;
  const CensusRecord* logged = current_census(state.nodes.at(event.node));
  const auto fence = daemon_down_fence(state, event.node, context.cluster_now());
  const bool is_needed =
      fence && (!fence->blocked_by || *fence->blocked_by == notice::daemon_down_census_outdated);
  if (logged == nullptr || logged->found != event.found || is_needed) context.propose(event);
}

void CensusTaker::reconcile(StepContext& context) {
  if (!context.is_coordinator()) return;
  const auto node = node_to_ask(context.state());
  if (!node) return;
  const ClusterTime first = *context.state().nodes.at(*node).daemon_down_since + kFirstCensus;
  if (context.cluster_now() < first) return context.wake_at(first);
  if (context.now() >= next_) {
    next_ = context.now() + kCensusInterval;
    context.emit(TakeCensus{*node, context.cluster_now()});
  }
  context.wake_at(next_);
}

}  // namespace clusterd
