#include "clusterd/engine/cluster/fencing/census_taker.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/cluster/fencing/census.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

// One lost reply leaves no gap between the lifetimes of the others.
constexpr Duration kCensusInterval = kCensusLifetime / 3;
// An ordinary restart of a daemon needs no census. They can still agree before the wait ends.
constexpr Duration kFirstCensus = kDaemonRestartWait - kCensusAgreement - kCensusLifetime;

// While the daemons of several nodes are down, none of them is fenced, but their plans can move.
std::vector<NodeId> nodes_to_ask(const ClusterState& state) {
  std::vector<NodeId> found;
  if (state.feature_level < kCensusLevel) return found;
  for (const NodeId id : state.view.daemon_down) {
    if (!state.nodes.contains(id)) continue;
    const bool keeps_plan =
        is_absent_receiver(state, id) && !have_writers_ended(state.nodes.at(id));
    if (keeps_plan || needs_census(state, id)) found.push_back(id);
  }
  if (found.size() > 1) {
    std::erase_if(found, [&](NodeId id) { return !is_absent_receiver(state, id); });
  }
  return found;
}

}  // namespace

// A daemon can stay down for days, so an unchanged census is logged only while a fence needs it.
void CensusTaker::on(StepContext& context, const ReportCensus& event) {
  const ClusterState& state = context.state();
  if (!context.is_coordinator() || std::ranges::count(nodes_to_ask(state), event.node) == 0) return;
  const CensusRecord* logged = current_census(state.nodes.at(event.node));
  const auto fence = daemon_down_fence(state, event.node, context.cluster_now());
  const bool is_needed =
      fence && (!fence->blocked_by || *fence->blocked_by == notice::daemon_down_census_outdated);
  if (logged == nullptr || logged->found != event.found || is_needed) context.propose(event);
}

void CensusTaker::reconcile(StepContext& context) {
  if (!context.is_coordinator()) return;
  const ClusterState& state = context.state();
  std::vector<NodeId> due;
  for (const NodeId id : nodes_to_ask(state)) {
    const ClusterTime first = *state.nodes.at(id).daemon_down_since + kFirstCensus;
    if (context.cluster_now() < first) {
      context.wake_at(first);
    } else {
      due.push_back(id);
    }
  }
  if (due.empty()) return;
  if (context.now() >= next_) {
    next_ = context.now() + kCensusInterval;
    TakeCensus request{due[requests_++ % due.size()], context.cluster_now()};
    if (is_absent_receiver(state, request.node)) {
      const NodeState& node = state.nodes.at(request.node);
      request.outage = DaemonOutage{node.machine, *node.daemon_down_since};
    }
    context.emit(request);
  }
  context.wake_at(next_);
}

}  // namespace clusterd
