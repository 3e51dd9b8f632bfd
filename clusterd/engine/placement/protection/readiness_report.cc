#include "clusterd/engine/placement/protection/readiness_report.h"

#include <algorithm>
#include <map>
#include <tuple>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/conditions/conditions.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/readiness/uplinks.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

bool has_holder(const VmState& vm, NodeId node) {
  return std::ranges::any_of(vm.holders, [&](const auto& one) { return one.first.node == node; });
}

// Adds the entries of a node that is not ready. Without `problems`, its check is pending.
void add_problems(ReadinessReport& report, const std::string& node, const NeedProblems& problems,
                  const Needs& needs, const VmState& vm) {
  if (problems.empty()) {
    report.problems.push_back({node, CheckCause::undetermined, {}, {}, notice::need_not_checked()});
  }
  for (const NeedProblem& problem : problems) {
    auto& added = report.problems.emplace_back(
        ReadinessReport::Problem{node, problem.cause, {}, {}, describe(problem, needs, vm)});
    const auto need = needs.find(problem.need);
    if (need == needs.end()) continue;
    added.kind = yaml_value(need->second.kind);
    added.resource = need->second.name;
  }
}

// Unlike readiness_on(), this includes the findings that exclude no node from a failover.
Readiness shown_readiness(const ClusterState& state, const VmState& vm, NodeId node) {
  const Readiness found = readiness_on(vm, node);
  if (isolated_bridge(state, vm, node)) return std::max(found, Readiness::failed);
  return vm.readiness.validating.contains(node) ? std::max(found, Readiness::unknown) : found;
}

// Precondition: `id` is greater than all ids in `ranges`.
void append(std::vector<NodeIdRange>& ranges, NodeId id) {
  if (ranges.empty() || ranges.back().last.next() != id) ranges.push_back({id, id});
  ranges.back().last = id;
}

}  // namespace

ReadyNodes::ReadyNodes(const ClusterState& state, ClusterTime now) : state_(state) {
  for (const auto& [id, node] : state.nodes) {
    PlacementNode host(state, id, std::max(now, node.settle_until));
    if (!host.excluded) accepting_.push_back(std::move(host));
  }
  possible_ = checks_of_any(accepting_);
  // With any other condition a VM would still be recovered there, so only the reserve counts those.
  for (const auto& [id, node] : state.nodes) {
    for (const auto& entry : node.conditions) {
      const auto& [key, condition] = entry;
      if (key.kind == ConditionKind::guest_network && condition.phase == ConditionPhase::active &&
          policy_of(state.config.cluster.conditions, key) >= ConditionPolicy::avoid &&
          !is_widespread(state, key)) {
        network_faults_.emplace(id, &entry);
      }
    }
  }
}

const NodeConditions::value_type* ReadyNodes::network_fault(const VmState& vm, NodeId node) const {
  const auto [first, end] = network_faults_.equal_range(node);
  const auto found = std::find_if(
      first, end, [&](const auto& fault) { return affects(state_, fault.second->first, vm); });
  return found == end ? nullptr : found->second;
}

Readiness ReadyNodes::best_of(const VmState& vm, const std::vector<NodeId>& nodes) const {
  const auto host = active_on(vm);
  std::optional<Readiness> best;
  for (const NodeId node : nodes) {
    if (host && host->node == node) continue;
    Readiness here = shown_readiness(state_, vm, node);
    if (network_fault(vm, node) != nullptr) here = std::max(here, Readiness::failed);
    best = std::min(here, best.value_or(Readiness::different_storage));
    if (best == Readiness::ready) break;
  }
  return best.value_or(Readiness::failed);
}

std::vector<NodeId> ReadyNodes::candidates(const VmState& vm) const {
  std::vector<NodeId> nodes;
  const auto rules = resolved(state_, vm);
  if (!rules) return nodes;
  const PlacementVm checked(state_, vm, &*rules);
  for (const PlacementNode& node : accepting_) {
    if (!fitness(checked, node, NodePurpose::standby, Detail::omit).reason)
      nodes.push_back(node.id);
  }
  return nodes;
}

Readiness ReadyNodes::best(const VmState& vm) const {
  bool restricted = vm.readiness.needs != Digest{};
  if (const VmDeclaration* declaration = vm_declaration(state_, vm)) {
    if (disk_blocker(state_, declaration->domain.uuid, vm)) return Readiness::failed;
    const PlacementVm checked(state_, vm);
    restricted =
        restricted || checked.has_limited_storage() ||
        !unfit_nodes(checked, accepting_, possible_, NodePurpose::standby, Fit::fit).empty();
  }
  return restricted ? best_of(vm, candidates(vm)) : Readiness::ready;
}

std::optional<ReadinessReport> ReadyNodes::report(const VmState& vm) const {
  return report(vm, false);
}

std::optional<ReadinessReport> ReadyNodes::summary(const VmState& vm) const {
  return report(vm, state_.nodes.size() > kMaxListedNodes);
}

std::optional<ReadinessReport> ReadyNodes::report(const VmState& vm, bool is_summary) const {
  if (vm.readiness.needs == Digest{}) return std::nullopt;
  const std::vector<NodeId> nodes = candidates(vm);
  const bool has_findings = !vm.readiness.unready.empty() || has_uneven_uplinks(vm);
  const Needs needs = has_findings ? needs_of(state_, vm) : Needs{};
  ReadinessReport report{best_of(vm, nodes)};
  // The indexes of the entries for each conclusion and network. Pending checks have neither.
  using Group = std::tuple<const NeedProblems*, std::string_view, Digest>;
  std::map<Group, std::pair<std::size_t, std::size_t>> listed;
  for (const NodeId id : nodes) {
    const NeedProblems& problems = vm.readiness.unready.get(id);
    const auto* fault = problems.empty() ? network_fault(vm, id) : nullptr;
    if (fault == nullptr && shown_readiness(state_, vm, id) == Readiness::ready) {
      const bool is_listed = ++report.ready_count <= kMaxListedNodes || !is_summary;
      if (is_listed) report.ready.push_back(node_name(state_, id));
      continue;
    }
    const bool may_share = is_summary && !has_holder(vm, id);
    const auto isolated = isolated_bridge(state_, vm, id);
    const Group group(&problems, fault ? std::string_view(fault->first.subject) : "",
                      isolated ? isolated->need : Digest{});
    if (const auto known = listed.find(group); may_share && known != listed.end()) {
      for (std::size_t i = known->second.first; i < known->second.second; ++i) {
        append(report.problems[i].other_nodes, id);
      }
      continue;
    }
    const std::size_t first = report.problems.size();
    if (fault != nullptr) {
      const auto& [key, condition] = *fault;
      report.problems.push_back({node_name(state_, id), CheckCause::no_uplink,
                                 std::string(yaml_value(key.kind)), key.subject,
                                 describe(key, condition)});
    } else {
      NeedProblems found = problems;
      if (isolated) found.push_back(problem_of(state_, *isolated));
      add_problems(report, node_name(state_, id), found, needs, vm);
    }
    if (may_share) listed[group] = {first, report.problems.size()};
  }
  report.checking = report.best == Readiness::unknown &&
                    std::ranges::any_of(report.problems, [&](const ReadinessReport::Problem& one) {
                      const auto host = active_on(vm);
                      return one.reason == notice::need_not_checked &&
                             !(host && node_name(state_, host->node) == one.node);
                    });
  return report;
}

std::vector<Notice> ReadyNodes::uplink_alarms() const {
  std::map<std::pair<NodeId, Digest>, Notice> found;
  for (const auto& entry : state_.vms) {
    const VmState& vm = entry.second;
    const auto host = active_on(vm);
    const auto add = [&](NodeId node, const NeedProblem& problem) {
      const std::pair key(node, problem.need);
      if (member_of(state_, node) == nullptr || found.contains(key)) return;
      const bool runs_here = host && host->node == node;
      if (!runs_here && (!should_run(vm) || std::ranges::count(candidates(vm), node) == 0)) return;
      const Notice reason = describe(problem, needs_of(state_, vm), vm);
      found.emplace(key, notice::alarm_uplink_down(node_name(state_, node), reason));
    };
    for (const auto& [nodes, problems] : vm.readiness.unready.groups()) {
      for (const NeedProblem& problem : problems) {
        if (problem.cause != CheckCause::no_uplink) continue;
        for (const NodeId node : nodes) add(node, problem);
      }
    }
    if (!has_uneven_uplinks(vm)) continue;
    for (const auto& [need, bridge] : vm.readiness.uplinks) {
      for (const NodeId node : bridge.isolated) {
        if (const auto one = isolated_bridge(state_, vm, node)) add(node, problem_of(state_, *one));
      }
    }
  }
  std::vector<Notice> alarms;
  for (auto& [key, alarm] : found) alarms.push_back(std::move(alarm));
  return alarms;
}

std::optional<Notice> readiness_alarm(const VmReport& vm) {
  constexpr std::size_t kShown = 4;
  if (!vm.readiness || vm.readiness->best < Readiness::failed) return std::nullopt;
  if (vm.desired != DesiredState::running) return std::nullopt;
  std::vector<Notice> problems;
  for (const ReadinessReport::Problem& problem : vm.readiness->problems) {
    if (problem.node == vm.node || readiness_of(problem.cause) < Readiness::failed) continue;
    if (problems.size() == kShown) break;
    problems.push_back(notice::node_not_ready(problem.node, problem.reason));
  }
  if (problems.empty()) return std::nullopt;  // there is no other node, for reasons of its own
  return notice::alarm_vm_no_ready_node(vm.name, problems);
}

}  // namespace clusterd
