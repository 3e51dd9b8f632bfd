#include "clusterd/engine/placement/protection/readiness_report.h"

#include <algorithm>
#include <map>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/conditions/conditions.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

// Returns a condition because of which the VM would be unreachable on the node. With any other
// condition the VM would still be recovered there, so only the reserve counts those.
const NodeConditions::value_type* network_fault(const ClusterState& state, const VmState& vm,
                                                NodeId node) {
  for (const auto& entry : state.nodes.at(node).conditions) {
    const auto& [key, condition] = entry;
    if (key.kind != ConditionKind::guest_network || condition.phase != ConditionPhase::active) {
      continue;
    }
    const bool avoided = policy_of(state.config.cluster.conditions, key) >= ConditionPolicy::avoid;
    if (avoided && affects(state, key, vm) && !is_widespread(state, key)) return &entry;
  }
  return nullptr;
}

Readiness best_of(const ClusterState& state, const VmState& vm, const std::vector<NodeId>& nodes) {
  const auto host = active_on(vm);
  std::optional<Readiness> best;
  for (const NodeId node : nodes) {
    if (host && host->node == node) continue;
    Readiness here = readiness_on(vm, node);
    if (network_fault(state, vm, node) != nullptr) here = std::max(here, Readiness::failed);
    best = std::min(here, best.value_or(Readiness::different_storage));
  }
  return best.value_or(Readiness::failed);
}

}  // namespace

ReadyNodes::ReadyNodes(const ClusterState& state, ClusterTime now) : state_(state) {
  for (const auto& [id, node] : state.nodes) {
    PlacementNode host(state, id, std::max(now, node.settle_until));
    if (!host.excluded) accepting_.push_back(std::move(host));
  }
  possible_ = checks_of_any(accepting_);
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
  return restricted ? best_of(state_, vm, candidates(vm)) : Readiness::ready;
}

std::optional<ReadinessReport> ReadyNodes::report(const VmState& vm) const {
  if (vm.readiness.needs == Digest{}) return std::nullopt;
  const std::vector<NodeId> nodes = candidates(vm);
  const Needs needs = vm.readiness.unready.empty() ? Needs{} : needs_of(state_, vm);
  ReadinessReport report{best_of(state_, vm, nodes)};
  for (const NodeId id : nodes) {
    const std::string& name = state_.nodes.at(id).name;
    const auto problems = vm.readiness.unready.find(id);
    if (problems != vm.readiness.unready.end()) {
      for (const NeedProblem& problem : problems->second) {
        auto& added = report.problems.emplace_back(
            ReadinessReport::Problem{name, problem.cause, {}, {}, describe(problem, needs, vm)});
        const auto need = needs.find(problem.need);
        if (need == needs.end()) continue;
        added.kind = yaml_value(need->second.kind);
        added.resource = need->second.name;
      }
    } else if (const auto* fault = network_fault(state_, vm, id)) {
      const auto& [key, condition] = *fault;
      report.problems.push_back({name, CheckCause::no_uplink, std::string(yaml_value(key.kind)),
                                 key.subject, describe(key, condition)});
    } else if (is_check_pending(vm, id)) {
      report.problems.push_back(
          {name, CheckCause::undetermined, {}, {}, notice::need_not_checked()});
    } else {
      report.ready.push_back(name);
    }
  }
  return report;
}

std::vector<Notice> ReadyNodes::uplink_alarms() const {
  std::map<std::pair<NodeId, Digest>, Notice> found;
  for (const auto& [id, vm] : state_.vms) {
    const auto host = active_on(vm);
    for (const auto& [node, problems] : vm.readiness.unready) {
      if (member_of(state_, node) == nullptr) continue;
      for (const NeedProblem& problem : problems) {
        const std::pair key(node, problem.need);
        if (problem.cause != CheckCause::no_uplink || found.contains(key)) continue;
        const bool runs_here = host && host->node == node;
        if (!runs_here && (!should_run(vm) || std::ranges::count(candidates(vm), node) == 0)) {
          continue;
        }
        const Notice reason = describe(problem, needs_of(state_, vm), vm);
        found.emplace(key, notice::alarm_uplink_down(node_name(state_, node), reason));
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
