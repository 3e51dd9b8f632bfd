#include "clusterd/engine/whatif/review.h"

#include <algorithm>

#include "clusterd/base/overloaded.h"
#include "clusterd/engine/admin/proposal.h"
#include "clusterd/engine/core/queries.h"
#include "clusterd/engine/protection/protection.h"
#include "clusterd/engine/protection/tolerance.h"
#include "clusterd/engine/reserve/reserve.h"
#include "clusterd/engine/scheduler/eligible_nodes.h"
#include "clusterd/engine/scheduler/plan_vms.h"
#include "clusterd/engine/status/vm_status.h"
#include "clusterd/notices/admin.h"

namespace clusterd {
namespace {

std::vector<std::pair<std::string, std::string>> changed_by_profile(const Configuration& before,
                                                                    const Configuration& after) {
  std::vector<std::pair<std::string, std::string>> changed;
  for (const auto& [name, vm] : after.vms) {
    const auto stored = before.vms.find(name);
    if (vm.profile.empty() || stored == before.vms.end() || stored->second != vm) continue;
    const auto new_profile = after.profiles.find(vm.profile);
    if (new_profile == after.profiles.end()) continue;
    if (before.profiles.at(vm.profile) == new_profile->second) continue;
    changed.emplace_back(name, vm.profile);
  }
  return changed;
}

Consequence wait_step(const ClusterState& state, const Placement& placement) {
  Consequence wait{state.vms.at(placement.vm).name, NextStep::wait, {}, {}};
  std::visit(overloaded{[&](const Waits& waits) {
                          wait.node = node_name(state, waits.node);
                          wait.reason = waits.reason;
                        },
                        [&](const NoCandidate& none) { wait.reason = describe(state, none); },
                        [](const Chosen&) {}},
             placement.result);
  return wait;
}

// Returns the node that reports the VM as an undeclared domain.
std::optional<NodeId> find_undeclared(const ClusterState& state, const VmId& vm) {
  for (const auto& [id, node] : state.nodes) {
    if (node.facts.undeclared.contains(vm) && !is_dead(state, {id, node.boot})) return id;
  }
  return std::nullopt;
}

// with_configuration() assumes that every node has reported that it does not run a new VM. A dead
// node that had the domain cannot report, and libvirt may start the domain at its next boot (R5).
// Makes such VMs wait, and returns them.
std::vector<Consequence> await_dead_nodes(const ClusterState& before, ClusterState& after) {
  std::vector<Consequence> steps;
  for (auto& [id, vm] : after.vms) {
    if (before.vms.contains(id) || !should_run(vm) || !vm.holders.empty()) continue;
    // A live node that had the domain would be a holder.
    for (const auto& [node_id, node] : after.nodes) {
      if (had_undeclared(node, id)) vm.awaiting.insert(node_id);
    }
    if (auto reason = missing_report(after, id, vm)) {
      steps.push_back({vm.name, NextStep::wait, {}, std::move(reason)});
    }
  }
  return steps;
}

// Adds the running VMs whose new size takes effect only at their next start.
void add_resized(const ClusterState& before, const ClusterState& after,
                 std::vector<Consequence>& steps) {
  for (const auto& [id, vm] : after.vms) {
    const auto known = before.vms.find(id);
    const auto resize = pending_resize(after, vm);
    if (!resize || known == before.vms.end()) continue;
    if (resize == pending_resize(before, known->second)) continue;  // caused by an earlier change
    steps.push_back({vm.name, NextStep::resize, node_name(after, active_on(vm)->node), resize});
  }
}

std::vector<Consequence> next_steps(const ClusterState& state, ClusterTime now) {
  std::vector<Consequence> steps;
  const VmPlan plan = plan_vms(state, now);
  const auto add = [&](const auto& intent, NextStep step) {
    steps.push_back({state.vms.at(intent.vm).name, step, node_name(state, intent.on.node), {}});
  };
  for (const auto& [id, vm] : state.vms) {
    const auto host = find_undeclared(state, id);
    if (!host || active_on(vm) || vm.operation) continue;
    steps.push_back(
        {vm.name, NextStep::wait, node_name(state, *host), notice::review_vm_adopted()});
  }
  for (const Body& intent : plan.intents) {
    if (const auto* start = std::get_if<StartVm>(&intent)) add(*start, NextStep::start);
    if (const auto* stop = std::get_if<StopVm>(&intent)) add(*stop, NextStep::stop);
  }
  for (const Placement& placement : plan.placements) {
    if (std::holds_alternative<Chosen>(placement.result)) continue;
    steps.push_back(wait_step(state, placement));
  }
  return steps;
}

// Prepares `state` for the check of which nodes need fencing and can be fenced: planned VMs count
// as started, and fence devices that were never queried count as working.
void assume_applied(ClusterState& state, const std::vector<Consequence>& consequences) {
  for (const Consequence& next : consequences) {
    const auto node = node_by_name(state, next.node);
    const auto vm = vm_by_name(state, next.vm);
    if (!node || !vm || (next.step != NextStep::start && next.step != NextStep::wait)) continue;
    state.vms.at(*vm).holders[{*node, state.nodes.at(*node).boot}];
  }
  for (auto& [id, node] : state.nodes) {
    if (member_of(state, id) != nullptr) assume_devices_work(state, id);
  }
}

}  // namespace

ConfigurationReview review(const ClusterState& state, const ChangeConfiguration& change,
                           ClusterTime now) {
  ConfigurationReview result;
  result.validated = evaluate_change(state, change);
  result.through_profile = changed_by_profile(state.config, result.validated.next);
  std::vector<Finding>& findings = result.validated.findings;
  if (first_error(findings) != nullptr) return result;
  ClusterState copy = with_configuration(state, result.validated.next, change.force_vms);
  for (Finding& warning : too_few_nodes_findings(copy)) findings.push_back(std::move(warning));
  std::stable_sort(findings.begin(), findings.end(),
                   [](const Finding& a, const Finding& b) { return a.path < b.path; });
  const Reserve capacity = reserve_of(copy, now);  // as admission control computes it
  result.consequences = await_dead_nodes(state, copy);
  for (Consequence& step : next_steps(copy, now)) result.consequences.push_back(std::move(step));
  add_resized(state, copy, result.consequences);
  result.blocked_by = start_blocker(copy);
  assume_applied(copy, result.consequences);
  result.reserve = report_reserve(copy, capacity, now);
  return result;
}

}  // namespace clusterd
