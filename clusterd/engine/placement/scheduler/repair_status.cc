#include "clusterd/engine/placement/scheduler/repair_status.h"

#include <algorithm>
#include <map>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/notices/repair.h"

namespace clusterd {
namespace {

// What one VM contributes to a repair.
struct RepairStep {
  Repair repair = Repair::impossible;
  VmId vm;
  std::optional<Notice> obstacle = {};  // unless it is migrating
  NodeId to = {};                       // if it is migrating
  bool planned = false;                 // it has a relocation, or is migrating
};

bool serves_repair(Cause cause) {
  return cause == Cause::placement_rule || cause == Cause::make_room;
}

// Returns the node to which the VM can migrate now or after a delay, or nullopt.
std::optional<NodeId> live_target(const Relocation& relocation) {
  return relocation.live ? direct_node(relocation.result) : std::nullopt;
}

// Each round of a projection takes one plan. The limit bounds the time that admission control takes
// on the event loop.
constexpr int kMaxProjectedRounds = 8;

void project_migration(ClusterState& copy, const VmId& id, NodeBoot to) {
  VmState& vm = copy.vms.at(id);
  // During a migration, the target is a holder too.
  const ObservedState observed = vm.holders.at(active_on(vm).value_or(vm.holders.begin()->first));
  vm.holders = {{to, observed}};
  vm.migration = {};
  vm.operation.reset();
}

std::optional<std::pair<VmId, NodeBoot>> room_migration_in(const ClusterState& state,
                                                           const VmPlan& plan) {
  for (const Body& intent : plan.intents) {
    const auto* move = std::get_if<MigrateVm>(&intent);
    if (move != nullptr && move->room_for && state.vms.at(*move->room_for).holders.empty()) {
      return std::pair(move->vm, move->to);
    }
  }
  return std::nullopt;
}

// Returns the VM and the target of the migration that makes room now, or that does so next.
std::optional<std::pair<VmId, NodeBoot>> next_room_migration(const ClusterState& state,
                                                             ClusterTime now, const VmPlan* known) {
  for (const auto& [id, vm] : state.vms.in(VmSet::busy)) {
    const auto& open = vm.operation;
    if (!open || !open->migration || open->cause != Cause::make_room) continue;
    if (active_on(vm) && in_view(state, open->migration->target)) {
      return std::pair(id, open->migration->target);
    }
  }
  // The full plan also places delayed starts, so it can only rule a migration out.
  if (known != nullptr && !room_migration_in(state, *known)) return std::nullopt;
  return room_migration_in(state, plan_vms(state, now, Detail::omit));
}

class RepairAssessor {
 public:
  RepairAssessor(const ClusterState& state, const VmPlan& plan)
      : state_(state), relations_(relations_of(state)), blocker_(start_blocker(state)) {
    for (const Relocation& one : plan.relocations) {
      relocations_[one.vm] = &one;
      changing_ = changing_ || (serves_repair(one.cause) && live_target(one));
    }
    for (const auto& [id, vm] : state.vms.in(VmSet::busy)) {
      changing_ = changing_ || (vm.operation && serves_repair(vm.operation->cause));
    }
  }

  // An anti-affinity is repaired if the VM leaves, or if all VMs that conflict with it do.
  [[nodiscard]] ViolationReport report(const Violation& violation) {
    RepairStep step = step_of_group(violation.vm, violation.rule == HardRule::affinity);
    std::optional<RepairStep> slowest;
    for (const VmId& other : violation.conflicts) {
      RepairStep one = step_of_group(other, false);
      if (!slowest || is_closer(*slowest, one)) slowest = std::move(one);
    }
    if (slowest && is_closer(*slowest, step)) step = std::move(*slowest);
    const VmState& mover = state_.vms.at(step.vm);
    const auto& held_up =
        step.repair == Repair::waiting ? notice::repair_waiting : notice::repair_impossible;
    return {state_.vms.at(violation.vm).name,
            node_name(state_, violation.node),
            violation.rule,
            step.repair,
            step.obstacle ? held_up(violation.detail, mover.name, step.obstacle)
                          : notice::repair_migrating(violation.detail, mover.name,
                                                     node_name(state_, step.to)),
            step.repair == Repair::impossible || mover.migration.failed != 0};
  }

 private:
  static bool is_closer(const RepairStep& a, const RepairStep& b) {
    return std::pair(a.repair, !a.planned) < std::pair(b.repair, !b.planned);
  }

  // Returns nullopt if the VM could migrate, but the plan does not move it.
  [[nodiscard]] std::optional<RepairStep> step_of(const VmId& id) const {
    const auto& operation = state_.vms.at(id).operation;
    if (operation && operation->migration && !operation->unknown) {
      return RepairStep{Repair::migrating, id, {}, operation->migration->target.node, true};
    }
    if (auto blocker = live_migration_blocker(state_, id)) {
      return RepairStep{blocker->lasting ? Repair::impossible : Repair::waiting, id,
                        std::move(blocker->reason)};
    }
    const auto found = relocations_.find(id);
    if (found == relocations_.end()) return std::nullopt;
    const auto& result = found->second->result;
    if (const auto* chosen = std::get_if<Chosen>(&result)) {
      return RepairStep{blocker_ ? Repair::waiting : Repair::migrating, id, blocker_, chosen->node,
                        true};
    }
    if (const auto* waits = std::get_if<Waits>(&result)) {
      return RepairStep{Repair::waiting, id, waits->reason, {}, true};
    }
    // Another repair may free the node that this VM needs.
    return RepairStep{changing_ ? Repair::waiting : Repair::impossible, id,
                      describe(state_, std::get<NoCandidate>(result))};
  }

  // Returns the step that decides whether the VM's affinity group moves. Unless a migration is
  // planned, this is the greatest obstacle. A split group can `gather` around a member that never
  // migrates, so any other obstacle comes first then.
  const RepairStep& step_of_group(const VmId& vm, bool gather) {
    std::vector<VmId> members = relations_.of(vm).group;
    if (members.empty()) members.push_back(vm);
    const auto [cached, is_new] = steps_.try_emplace({members.front(), gather});
    if (!is_new) return cached->second;
    const auto rank = [&](const RepairStep& step) {
      const int progress = static_cast<int>(step.repair);
      return std::pair(!step.planned, step.planned || gather ? progress : -progress);
    };
    std::optional<RepairStep> best;
    for (const VmId& member : members) {
      auto step = running_node(state_, member) ? step_of(member) : std::nullopt;
      if (step && (!best || rank(*step) < rank(*best))) best = std::move(step);
    }
    return cached->second = best.value_or(
               RepairStep{Repair::waiting, vm, notice::repair_after_other_migrations()});
  }

  const ClusterState& state_;
  const Relations relations_;
  const std::optional<Notice> blocker_;
  std::map<VmId, const Relocation*> relocations_;
  std::map<std::pair<VmId, bool>, RepairStep> steps_;
  bool changing_ = false;  // a migration for a repair is planned or in progress
};

}  // namespace

std::vector<ViolationReport> report_violations(const ClusterState& state, const VmPlan& plan) {
  const std::vector<Violation> violations = find_violations(state);
  std::vector<ViolationReport> reports;
  if (violations.empty()) return reports;
  RepairAssessor assessor(state, plan);
  for (const Violation& violation : violations) reports.push_back(assessor.report(violation));
  std::stable_sort(reports.begin(), reports.end(),
                   [](const ViolationReport& a, const ViolationReport& b) { return a.vm < b.vm; });
  return reports;
}

std::optional<ClusterState> after_repairs(const ClusterState& state, ClusterTime now) {
  if (find_violations(state).empty()) return std::nullopt;
  ClusterState copy = state;
  // A round completes all migrations that do not depend on each other.
  bool moved = true;
  for (int round = 0; moved && round < kMaxProjectedRounds && !find_violations(copy).empty();
       ++round) {
    moved = false;
    const VmPlan plan = plan_vms(copy, now);
    for (const Relocation& relocation : plan.relocations) {
      const auto to = live_target(relocation);
      if (!to) continue;
      project_migration(copy, relocation.vm, {*to, copy.view.member(*to).boot});
      moved = true;
    }
    copy.settle();
  }
  return copy;
}

std::optional<ClusterState> after_making_room(const ClusterState& state, ClusterTime now,
                                              const VmPlan* plan) {
  std::optional<ClusterState> copy;
  for (int round = 0; round < kMaxProjectedRounds; ++round) {
    const auto next = next_room_migration(copy ? *copy : state, now, copy ? nullptr : plan);
    if (!next) break;
    if (!copy) copy = state;
    project_migration(*copy, next->first, next->second);
    copy->settle();
  }
  return copy;
}

}  // namespace clusterd
