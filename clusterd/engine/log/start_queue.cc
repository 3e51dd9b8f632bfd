#include "clusterd/engine/log/start_queue.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"

namespace clusterd {
namespace {

bool is_still_valid(const ClusterState& state, const StartVm& start, ClusterTime now) {
  const auto vm = state.vms.find(start.vm);
  if (vm == state.vms.end() || vm->second.generation != start.generation) return false;
  if (!in_view(state, start.on) || !is_start_due(state, start.vm, now)) return false;
  // Only a plan can establish that no better node is left than one whose checks have failed (R33).
  return !check_constraints(state, start.vm, start.on.node, now, NodePurpose::start, Fit::avoid);
}

}  // namespace

void StartQueue::refill(const std::vector<Body>& intents, const std::vector<StartVm>& queued) {
  queued_.clear();
  proposed_.clear();
  if (queued.empty()) return;
  for (auto start = queued.rbegin(); start != queued.rend(); ++start) {
    queued_[start->on.node].push_back(*start);
  }
  for (const Body& intent : intents) {
    if (const auto* start = std::get_if<StartVm>(&intent)) proposed_[start->vm] = start->on.node;
  }
}

std::vector<StartVm> StartQueue::take(const ClusterState& state, ClusterTime now) {
  std::vector<StartVm> starts;
  const auto& limit = state.config.cluster.parallel_starts_per_node;
  if (queued_.empty() || !limit || !may_start(state)) return starts;
  FlatMap<NodeId, std::uint32_t> used = used_start_slots(state);
  for (const auto& [vm, node] : proposed_) ++used[node];
  for (auto& [node, queue] : queued_) {
    for (; !queue.empty() && used[node] < *limit; queue.pop_back()) {
      if (!is_still_valid(state, queue.back(), now)) continue;
      starts.push_back(queue.back());
      proposed_[queue.back().vm] = node;
      ++used[node];
    }
  }
  return starts;
}

}  // namespace clusterd
