#include "clusterd/engine/whatif/expected_problems.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/notices/inquiry.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

void assume_problem(const ClusterState& state, VmReadiness& known, const std::vector<NodeId>& nodes,
                    const NeedProblem& problem) {
  // A VM without recorded needs counts as ready on every node.
  if (known.needs == Digest{}) {
    known.needs = problem.need;
    for (const auto& [id, node] : state.nodes) known.ready.insert(id);
  }
  for (const NodeId node : nodes) {
    NeedProblems all = known.unready.get(node);
    all.push_back(problem);
    std::ranges::stable_sort(all, std::greater{}, &NeedProblem::cause);
    if (all.size() > kMaxNeedProblems) all.resize(kMaxNeedProblems);
    known.ready.erase(node);
    known.unready.insert_or_assign(node, std::move(all));
  }
}

}  // namespace

void assume_problems(ClusterState& state, const std::vector<ExpectedProblem>& problems) {
  for (const ExpectedProblem& expected : problems) {
    if (readiness_of(expected.problem.cause) != Readiness::failed) continue;
    std::vector<NodeId> nodes;
    for (const std::string& name : expected.nodes) {
      if (const auto node = node_by_name(state, name)) nodes.push_back(*node);
    }
    for (const std::string& name : expected.vms) {
      const auto vm = vm_by_name(state, name);
      if (vm) assume_problem(state, state.vms.at(*vm).readiness, nodes, expected.problem);
    }
  }
  state.settle();
}

void qualify_review(ConfigurationReview& review, const ClusterState& state,
                    const std::vector<ExpectedProblem>& problems) {
  if (problems.empty()) return;
  for (Consequence& next : review.consequences) {
    const auto node = node_by_name(state, next.node);
    const auto id = vm_by_name(state, next.vm);
    if (next.step != NextStep::start || !node || !id) continue;
    const VmState& vm = state.vms.at(*id);
    if (readiness_on(vm, *node) != Readiness::failed) continue;
    const Notice reason =
        notice::node_not_ready(next.node, describe_problems(state, vm, *node).front());
    next = {next.vm, NextStep::wait, {}, reason};
  }
  if (!review.reserve || review.reserve->required == 0) return;
  for (const ExpectedProblem& expected : problems) {
    if (readiness_of(expected.problem.cause) != Readiness::unknown) continue;
    for (const std::string& name : expected.vms) {
      const auto vm = vm_by_name(state, name);
      if (!review.reserve->ok || !vm || !should_run(state.vms.at(*vm))) continue;
      review.reserve->ok = false;
      review.reserve->checking = notice::reserve_needs_unchecked(name);
    }
  }
}

}  // namespace clusterd
