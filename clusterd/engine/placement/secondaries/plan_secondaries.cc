#include "clusterd/engine/placement/secondaries/plan_secondaries.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/fault_tolerance/declaration_checks.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/reconfigure/change_rules.h"
#include "clusterd/notices/fault_tolerance.h"

namespace clusterd {
namespace {

// How long a VM stays down for a secondary that cannot take over, such as one whose daemon is
// restarting. It is then restarted.
constexpr Duration kTakeoverWait{10000};
// How long the first secondary waits for the declared changes, which it would otherwise postpone
// until the next start. A new guest has one for the size of its disk.
constexpr Duration kChangeWait{60000};
// How long it waits for a guest whose agent does not respond. Checkpoints would slow the boot down,
// and there are no connections to protect yet.
constexpr Duration kBootWait{30000};
// A drain does not wait for more consecutive failures.
constexpr std::uint32_t kDrainAttempts = 3;

// A VM that is no longer declared as fault tolerant still needs a secondary to leave its node.
bool wants_secondary(const ClusterState& state, const VmState& vm) {
  const auto host = active_on(vm);
  return vm.fault_tolerance->declared || (host && state.nodes.at(host->node).maintenance);
}

// Returns when the next secondary is due, and why if that is later than `now`.
std::optional<std::pair<ClusterTime, Notice>> secondary_delay(const ClusterState& state,
                                                              const VmId& id, ClusterTime now) {
  const FaultTolerance& pair = *state.vms.at(id).fault_tolerance;
  if (pair.next > now) return {{pair.next, notice::unprotected_backoff(pair.problem)}};
  const ClusterTime end = pair.run->since + kChangeWait;
  if (pair.run->paired || end <= now) return std::nullopt;
  if (!state.vms.at(id).holders.begin()->second.agent && pair.run->since + kBootWait > now) {
    return {{pair.run->since + kBootWait, notice::unprotected_booting()}};
  }
  if (std::ranges::all_of(report_pending_changes(state, id),
                          &DefinitionReport::Pending::needs_restart)) {
    return std::nullopt;
  }
  return {{end, notice::unprotected_changes_pending()}};
}

StartDemand secondary_demand(const VmId& id) {
  return {.vm = id, .purpose = NodePurpose::secondary};
}

void exclude_node(PlacementInput& input, NodeId id, const Notice& reason) {
  const auto node = std::ranges::find(input.nodes, id, &PlacementNode::id);
  if (node != input.nodes.end()) node->excluded = Exclusion{id, ExclusionKind::migration, reason};
}

// Returns whether a primary on the drained node is about to move to its secondary. That frees half
// of the secondary's memory, whereas voiding it could leave the primary without a way to move.
bool awaits_handover(const ClusterState& state, NodeId drained) {
  return std::ranges::any_of(state.vms.in(VmSet::fault_tolerant), [&](const auto& one) {
    const Secondary* secondary = secondary_of(one.second);
    return secondary != nullptr && secondary->primary.node == drained &&
           one.second.fault_tolerance->failures < kDrainAttempts;
  });
}

// The working data for the secondaries of one plan. Its starts and drains have precedence over
// them.
class SecondaryPlacer {
 public:
  SecondaryPlacer(const ClusterState& state, const VmPlan& plan, ClusterTime now)
      : state_(state), input_(state, now) {
    std::vector<StartDemand> without_room;
    const auto add = [&](const auto& planned, NodePurpose purpose, bool may_claim) {
      const VmState& vm = state.vms.at(planned.vm);
      if (const auto node = direct_node(planned.result)) {
        if (!may_be_active_on(state, vm, *node)) input_.take(planned.vm, vm.size, *node);
      } else if (may_claim) {
        without_room.push_back({.vm = planned.vm, .cause = planned.cause, .purpose = purpose});
      }
    };
    for (const Placement& start : plan.placements) {
      add(start, NodePurpose::start, !is_preemptible(state, input_.relations, start.vm));
    }
    for (const Relocation& move : plan.relocations) {
      if (move.cause != Cause::maintenance || is_replicable(state.vms.at(move.vm))) continue;
      const auto* none = std::get_if<NoCandidate>(&move.result);
      const bool lacks_room = none == nullptr || !none->reason;
      add(move, purpose_of_move(move.cause, move.live),
          lacks_room && !awaits_handover(state, move.from.node));
    }
    for (const StartDemand& demand : without_room) claim_room(demand);
  }

  // Returns the VM that needs the room of the node's secondaries, or nullptr.
  [[nodiscard]] const std::string* claimant(NodeId node) const {
    return claimed_.contains(node) ? &claimed_.at(node) : nullptr;
  }
  [[nodiscard]] bool has_claims() const { return !claimed_.empty(); }

  // Prefers another node than the one on which the last secondary has failed.
  std::variant<Chosen, NoCandidate> find_node(const VmId& id) {
    const VmState& vm = state_.vms.at(id);
    const std::vector<PlacementNode> all = input_.nodes;
    exclude_node(input_, vm.holders.begin()->first.node, notice::excluded_primary());
    for (const auto& [node, name] : claimed_) {
      exclude_node(input_, node, notice::secondary_room_needed(name));
    }
    auto found = place(input_, secondary_demand(id));
    const auto* chosen = std::get_if<Chosen>(&found);
    if (chosen != nullptr && chosen->node == vm.fault_tolerance->failed_on) {
      exclude_node(input_, chosen->node, notice::excluded_primary());
      auto other = place(input_, secondary_demand(id));
      if (std::holds_alternative<Chosen>(other)) found = std::move(other);
    }
    input_.nodes = all;
    return found;
  }

  void take(const VmState& vm, NodeId node) {
    input_.capacity.reserve(secondary_size(vm.size), node);
  }

 private:
  // That one VM runs matters more than the protection of another one.
  void claim_room(const StartDemand& start) {
    if (std::holds_alternative<Chosen>(place(input_, start))) return;  // it lacks something else
    const Capacity before = input_.capacity;
    for (const auto& [id, vm] : state_.vms.in(VmSet::fault_tolerant)) {
      const Secondary* secondary = secondary_of(vm);
      if (secondary == nullptr || !active_on(vm)) continue;
      input_.capacity.release(secondary_usage(vm, secondary->host.node), secondary->host.node);
    }
    const auto found = place(input_, start);
    input_.capacity = before;
    if (const auto* chosen = std::get_if<Chosen>(&found)) {
      claimed_.try_emplace(chosen->node, state_.vms.at(start.vm).name);
    }
  }

  const ClusterState& state_;
  PlacementInput input_;
  FlatMap<NodeId, std::string> claimed_;
};

std::variant<NodeId, Notice> choose_secondary(const ClusterState& state, const VmId& id,
                                              SecondaryPlacer& placer) {
  const auto found = placer.find_node(id);
  if (const auto* chosen = std::get_if<Chosen>(&found)) return chosen->node;
  return notice::unprotected_no_node(describe(state, std::get<NoCandidate>(found)));
}

// Returns whether the VM must not move to a node with this exclusion, however long it waits.
bool is_lasting(ExclusionKind kind) {
  using enum ExclusionKind;
  return kind == maintenance || kind == requires_ || kind == allow || kind == avoid ||
         kind == exclusive || kind == node_selector || kind == undeclared;
}

// Returns why a secondary whose primary runs is given up, or nullopt.
std::optional<Notice> void_reason(const ClusterState& state, const VmId& id,
                                  SecondaryPlacer& placer) {
  const VmState& vm = state.vms.at(id);
  const Secondary& secondary = *secondary_of(vm);
  const NodeId node = secondary.host.node;
  if (!is_reporting(state, secondary.primary)) return std::nullopt;  // it may have to take over
  if (!wants_secondary(state, vm)) return notice::secondary_not_declared();
  if (const std::string* other = placer.claimant(node)) {
    return notice::secondary_room_needed(*other);
  }
  const auto excluded = hard_exclusion(state, vm, node, NodePurpose::secondary);
  if (!excluded) return std::nullopt;
  const bool is_replaceable = excluded->kind == ExclusionKind::not_ready &&
                              std::holds_alternative<Chosen>(placer.find_node(id));
  if (!is_lasting(excluded->kind) && !is_replaceable) return std::nullopt;
  return notice::secondary_node_unfit(node_name(state, node), describe(*excluded));
}

std::optional<Body> plan_takeover(const ClusterState& state, const VmId& id, ClusterTime now,
                                  std::optional<ClusterTime>& next) {
  const VmState& vm = state.vms.at(id);
  const OpId secondary = secondary_of(vm)->id;
  auto blocker = takeover_blocker(state, id);
  if (!blocker) return TakeOver{id, secondary};
  const ClusterTime end = vm.eligible_since + kTakeoverWait;
  if (end <= now) return VoidSecondary{id, secondary, std::move(*blocker)};
  keep_earliest(next, end);
  return std::nullopt;
}

std::optional<Body> plan_addition(const ClusterState& state, const VmId& id,
                                  SecondaryPlacer& placer, ClusterTime now,
                                  std::optional<ClusterTime>& next) {
  const VmState& vm = state.vms.at(id);
  if (!wants_secondary(state, vm) || secondary_blocker(state, id)) return std::nullopt;
  if (const auto delay = secondary_delay(state, id, now)) {
    keep_earliest(next, delay->first);
    return std::nullopt;
  }
  const auto found = choose_secondary(state, id, placer);
  const auto* node = std::get_if<NodeId>(&found);
  if (node == nullptr) return std::nullopt;
  placer.take(vm, *node);
  return AddSecondary{id, vm.generation, {*node, state.view.member(*node).boot}};
}

}  // namespace

std::optional<Notice> secondary_blocker(const ClusterState& state, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  if (auto changed = device_blocker(state, vm)) return changed;
  if (!is_replicable(vm)) return notice::unprotected_until_restart(vm.name);
  if (const Secondary* secondary = secondary_of(vm)) {
    return notice::secondary_exists(vm.name, node_name(state, secondary->host.node));
  }
  if (auto blocker = start_blocker(state)) return blocker;
  if (vm.stale_target) {
    return notice::unprotected_cleanup(node_name(state, vm.stale_target->executor.node),
                                       vm.fault_tolerance->problem);
  }
  if (vm.live.task) return notice::unprotected_changes_pending();
  if (!should_run(vm) || vm.operation || vm.restart_requested || vm.holders.size() != 1 ||
      is_migrating_out(vm) || vm.holders.begin()->second.state != DomainState::running ||
      is_qemu_hung(state, id)) {
    return notice::unprotected_vm_busy();
  }
  const NodeBoot& primary = vm.holders.begin()->first;
  if (is_reporting(state, primary) && !node_problem(state, primary.node)) return std::nullopt;
  return notice::unprotected_not_reported(node_name(state, primary.node));
}

std::optional<Notice> check_secondary_node(const ClusterState& state, const VmId& id, NodeId node) {
  PlacementInput input(state, state.time);
  input.tolerated = Fit::last_resort;
  exclude_node(input, state.vms.at(id).holders.begin()->first.node, notice::excluded_primary());
  const auto violated = check_place(input, secondary_demand(id), node);
  return violated ? std::optional(describe(state, *violated)) : std::nullopt;
}

std::optional<Notice> takeover_blocker(const ClusterState& state, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  if (synchronized_secondary(vm) == nullptr) return notice::secondary_not_current(vm.name);
  if (!vm.holders.empty()) {
    return notice::takeover_primary_may_run(vm.name,
                                            node_name(state, vm.holders.begin()->first.node));
  }
  return continuation_blocker(state, id);
}

std::optional<Notice> continuation_blocker(const ClusterState& state, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  const NodeBoot& host = secondary_of(vm)->host;
  if (auto unsafe = disk_blocker(state, id, vm)) return unsafe;
  const auto excluded = hard_exclusion(state, vm, host.node, NodePurpose::start);
  if (!excluded) return std::nullopt;
  return notice::secondary_node_unfit(node_name(state, host.node), describe(*excluded));
}

std::variant<NodeId, Notice> next_secondary(const ClusterState& state, const VmId& id,
                                            const VmPlan& plan, ClusterTime now) {
  if (auto blocker = secondary_blocker(state, id)) return std::move(*blocker);
  if (auto delay = secondary_delay(state, id, now)) return std::move(delay->second);
  SecondaryPlacer placer(state, plan, now);
  return choose_secondary(state, id, placer);
}

bool awaits_secondary(const ClusterState& state, const Relocation& move, ClusterTime now) {
  if (state.vms.in(VmSet::fault_tolerant).empty()) return false;
  const VmId& id = move.vm;
  const VmState& vm = state.vms.at(id);
  if (!is_replicable(vm)) return SecondaryPlacer(state, {.relocations = {move}}, now).has_claims();
  if (vm.fault_tolerance->failures >= kDrainAttempts) return false;
  if (const Secondary* secondary = secondary_of(vm)) {
    SecondaryPlacer placer(state, {}, now);
    return secondary->phase != SecondaryPhase::synchronized || void_reason(state, id, placer);
  }
  if (vm.live.task) return true;
  return !secondary_blocker(state, id) &&
         std::holds_alternative<Chosen>(SecondaryPlacer(state, {}, now).find_node(id));
}

std::vector<Body> plan_secondaries(const ClusterState& state, const VmPlan& plan, ClusterTime now,
                                   std::optional<ClusterTime>& next) {
  std::vector<Body> intents;
  if (state.vms.in(VmSet::fault_tolerant).empty() || !may_start(state)) return intents;
  SecondaryPlacer placer(state, plan, now);
  for (const auto& [id, vm] : state.vms.in(VmSet::fault_tolerant)) {
    if (vm.operation || !is_replicable(vm)) continue;
    std::optional<Body> intent;
    if (secondary_of(vm) == nullptr) {
      intent = plan_addition(state, id, placer, now, next);
    } else if (vm.holders.empty()) {
      intent = plan_takeover(state, id, now, next);
    } else if (auto reason = void_reason(state, id, placer)) {
      intent = VoidSecondary{id, secondary_of(vm)->id, std::move(*reason)};
    }
    if (intent) intents.push_back(std::move(*intent));
  }
  return intents;
}

}  // namespace clusterd
