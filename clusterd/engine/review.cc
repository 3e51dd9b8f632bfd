#include "clusterd/engine/review.h"

#include <algorithm>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/engine/eligible_hosts.h"
#include "clusterd/engine/planner.h"
#include "clusterd/engine/protection.h"
#include "clusterd/engine/queries.h"
#include "clusterd/engine/tolerance.h"
#include "clusterd/engine/report_vm.h"
#include "clusterd/engine/reserve.h"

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

std::string why_nowhere(const ClusterState& state, const NoCandidate& none) {
  if (!none.reason.empty()) return none.reason;
  std::string text;
  for (const Exclusion& exclusion : none.excluded) {
    add_to_list(text, node_name(state, exclusion.node) + ": " + sentence(exclusion), "; ");
  }
  return text;
}

Consequence waiting(const ClusterState& state, const Placement& placement) {
  Consequence wait{state.vms.at(placement.vm).name, NextStep::wait, {}, {}};
  std::visit(overloaded{[&](const Waits& waits) {
                          wait.node = node_name(state, waits.node);
                          wait.reason = waits.reason;
                        },
                        [&](const NoCandidate& none) { wait.reason = why_nowhere(state, none); },
                        [](const Chosen&) {}},
             placement.result);
  return wait;
}

// The host where a VM runs that was not declared until now.
std::optional<NodeId> runs_already(const ClusterState& state, const VmId& vm) {
  for (const auto& [id, node] : state.nodes) {
    if (node.facts.undeclared.contains(vm) && !is_dead(state, {id, node.boot})) return id;
  }
  return std::nullopt;
}

// adopted() takes every host's word on a new VM as given, but a dead one that had it gives none
// (R5). Makes these VMs wait, and tells of them.
std::vector<Consequence> await_dead_hosts(const ClusterState& before, ClusterState& after) {
  std::vector<Consequence> steps;
  for (auto& [id, vm] : after.vms) {
    if (before.vms.contains(id) || !should_run(vm) || !vm.holders.empty()) continue;
    // A living host that had it would be a holder.
    for (const auto& [node_id, node] : after.nodes) {
      if (had_undeclared(node, id)) vm.awaiting.insert(node_id);
    }
    const std::string why = unreported(after, id, vm);
    if (!why.empty()) steps.push_back({vm.name, NextStep::wait, {}, why});
  }
  return steps;
}

// VMs that run, and whose new size has to wait.
void add_resized(const ClusterState& before, const ClusterState& after,
                 std::vector<Consequence>& steps) {
  for (const auto& [id, vm] : after.vms) {
    const auto known = before.vms.find(id);
    const std::string text = resize_text(after, vm);
    if (text.empty() || known == before.vms.end()) continue;
    if (text == resize_text(before, known->second)) continue;  // not by this change
    steps.push_back({vm.name, NextStep::resize, node_name(after, active_on(vm)->node), text});
  }
}

std::vector<Consequence> next_steps(const ClusterState& state, ClusterTime now) {
  std::vector<Consequence> steps;
  const VmPlan plan = plan_vms(state, now);
  const auto add = [&](const auto& intent, NextStep step) {
    steps.push_back({state.vms.at(intent.vm).name, step, node_name(state, intent.on.node), {}});
  };
  for (const auto& [id, vm] : state.vms) {
    const auto host = runs_already(state, id);
    if (!host || active_on(vm) || vm.operation) continue;
    steps.push_back({vm.name, NextStep::wait, node_name(state, *host),
                     "it runs there already, and is adopted"});
  }
  for (const Body& intent : plan.intents) {
    if (const auto* start = std::get_if<StartVm>(&intent)) add(*start, NextStep::start);
    if (const auto* stop = std::get_if<StopVm>(&intent)) add(*stop, NextStep::stop);
  }
  for (const Placement& placement : plan.placements) {
    if (std::holds_alternative<Chosen>(placement.result)) continue;
    steps.push_back(waiting(state, placement));
  }
  return steps;
}

// Prepares `state` for the question which nodes must be fenced, and can be: the planned VMs count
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
  result.judged = judge(state, change);
  result.through_profile = changed_by_profile(state.config, result.judged.next);
  const bool refused =
      std::any_of(result.judged.findings.begin(), result.judged.findings.end(),
                  [](const Finding& finding) { return finding.severity == Severity::error; });
  if (refused) return result;
  ClusterState copy = adopted(state, result.judged.next);
  std::vector<Finding>& findings = result.judged.findings;
  for (Finding& warning : few_hosts_of_all(copy)) findings.push_back(std::move(warning));
  std::stable_sort(findings.begin(), findings.end(),
                   [](const Finding& a, const Finding& b) { return a.path < b.path; });
  const Reserve capacity = reserve_of(copy, now);  // as admission sees it
  result.consequences = await_dead_hosts(state, copy);
  for (Consequence& step : next_steps(copy, now)) result.consequences.push_back(std::move(step));
  add_resized(state, copy, result.consequences);
  result.brake = start_brake(copy);
  assume_applied(copy, result.consequences);
  result.reserve = report_reserve(copy, capacity, now);
  return result;
}

}  // namespace clusterd
