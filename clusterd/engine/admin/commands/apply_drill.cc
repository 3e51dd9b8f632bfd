// Applies the commands of `clusterctl drill`.
#include <algorithm>

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/vm/constraints/capacity.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

std::optional<Notice> guest_blocker(const ClusterState& state, NodeId id, const VmId& canary) {
  const NodeState& node = state.nodes.at(id);
  if (auto problem = node_problem(state, id)) return problem;  // its domains are unknown
  if (!node.facts.undeclared.empty()) {
    return notice::drill_node_has_vm(node.facts.undeclared.begin()->second.name);
  }
  for (const auto& [vm_id, vm] : state.vms) {
    if (vm_id != canary && (may_be_active_on(state, vm, id) || vm.awaiting.contains(id))) {
      return notice::drill_node_has_vm(vm.name);
    }
  }
  NodeWork work = work_on(state, id);
  work.ending.insert(work.ending.end(), work.kept.begin(), work.kept.end());
  if (!work.ending.empty()) return notice::drill_node_has_work(work.ending);
  const auto mirror = vm_storage().only_copy_on(state, id);
  return mirror ? std::optional(notice::member_fence_only_copy(*mirror)) : std::nullopt;
}

// The client has checked all this before the drain, but only the log orders it against a start, a
// loss or the end of the drain (R39).
std::optional<Notice> drill_fence_blocker(const ClusterState& state, NodeId id,
                                          const VmId& canary) {
  const NodeState& node = state.nodes.at(id);
  const Member* member = synced_member(state, id);
  if (member == nullptr || !member->inventory_done || !node.maintenance || node.clean_shutdown) {
    return notice::drill_node_not_drained();
  }
  for (const auto& [other, theirs] : state.nodes) {
    const bool is_fenced =
        theirs.fence_requested || awaits_watchdog_reset(state, other, state.time);
    if (theirs.loss || is_fenced) return notice::drill_other_node_absent(node_name(state, other));
  }
  if (auto blocker = guest_blocker(state, id, canary)) return blocker;
  return member_outage_blocker(state, id, state.time);
}

// Returns whether the devices have confirmed the node's last death, and in a drill.
bool was_fenced_in_drill(const NodeState& node) {
  const auto last =
      std::ranges::max_element(node.dead, {}, [](const auto& boot) { return boot.second.at; });
  if (last == node.dead.end() || !last->second.for_drill) return false;
  return last->second.cause == DeathCause::fenced || last->second.cause == DeathCause::found_off;
}

// One command of the client that owns the drill. Each function returns the rejection, if any.
class DrillActions {
 public:
  DrillActions(ApplyContext& entry, const DrillCommandEntry& body)
      : state_(entry.state), sender_(entry.sender), body_(body) {}

  std::optional<Notice> operator()(const BeginDrill& begin) const {
    if (begin.only_if_due && !is_drill_due(state_, state_.time)) return notice::drill_not_due();
    state_.drill.run = DrillRun{body_.request.canary, body_.request.owner, body_.by, state_.time};
    record_command(std::nullopt, notice::drill_began(canary_name(body_.request.canary)));
    return std::nullopt;
  }

  std::optional<Notice> operator()(const RenewDrill&) const {
    state_.drill.run->owner = body_.request.owner;
    return std::nullopt;
  }

  std::optional<Notice> operator()(const RecordDrillDrain& drain) const {
    state_.drill.run->drained = drain.node;
    demand_durable(state_);
    return std::nullopt;
  }

  std::optional<Notice> operator()(const FenceForDrill& fence) const {
    const auto id = node_by_name(state_, fence.node);
    if (!id || !state_.nodes.contains(*id)) return unknown_node_notice(state_, fence.node);
    if (auto blocker = check_fence(*id, fence)) {
      return notice::drill_fence_rejected(fence.node, *blocker);
    }
    NodeState& node = state_.nodes.at(*id);
    node.drill_fence = DrillFence{node.boot, fence.level, state_.time};
    if (fence.level.empty()) {
      node.announced_exit = AnnouncedExit{FenceExitCause::drill, node.boot,
                                          synced_member(state_, *id)->incarnation, state_.time};
      record_command(id, notice::drill_resets(fence.node));
    } else {
      node.fence_requested = node.boot;
      // The conditions could change while the fence waited for a query.
      if (node.power && node.power->kind == PowerOpKind::power_status) node.power.reset();
      record_command(id, notice::drill_fences(fence.node, fence.level));
    }
    return std::nullopt;
  }

  std::optional<Notice> operator()(const RecordProof& found) const {
    const auto id = node_by_name(state_, found.node);
    if (!id || !state_.nodes.contains(*id)) return unknown_node_notice(state_, found.node);
    const bool is_device = found.part == ProvenPart::device;
    const auto has_device = [&](const auto& level) {
      return std::ranges::count(level, found.device) != 0;
    };
    if (is_device && std::ranges::none_of(levels_of(*id), has_device)) {
      return notice::drill_device_unknown(found.node, found.device);
    }
    if (is_device && found.proven && !found.failure && !was_fenced_in_drill(state_.nodes.at(*id))) {
      return notice::drill_device_unconfirmed(found.node, found.device);
    }
    // The node may already have returned, and reported that the drill's reset was in software.
    const NodeState& node = state_.nodes.at(*id);
    const bool missed =
        node.watchdog && node.watchdog->missed_reset && !node.dead.contains(node.watchdog->boot);
    if (found.part == ProvenPart::watchdog && !found.failure && missed) return std::nullopt;
    NodeProofs& proofs = state_.nodes.at(*id).proofs;
    DrillProof& proof = is_device                       ? proofs.devices[found.device]
                        : found.part == ProvenPart::vms ? proofs.vms
                                                        : proofs.watchdog;
    proof.failure = found.failure;
    if (!found.failure && found.proven) {
      proof.passed = date_of(state_, state_.time);
      if (!is_device) proof.took = found.took;
    }
    demand_durable(state_);
    return std::nullopt;
  }

  std::optional<Notice> operator()(const EndDrill& end) const {
    end.is_clean ? state_.drill.run.reset() : void(state_.drill.run->owner = 0);
    if (!end.result) {
      record_command(std::nullopt, notice::drill_ended_early());
      return std::nullopt;
    }
    state_.drill.last = end.result;
    state_.drill.last->at = date_of(state_, state_.time);
    const auto& failure = end.result->failure;
    record_command(std::nullopt, failure ? notice::drill_failed(*failure) : notice::drill_passed());
    return std::nullopt;
  }

 private:
  [[nodiscard]] std::vector<std::vector<std::string>> levels_of(NodeId id) const {
    const NodeDeclaration* declaration = node_declaration(state_, id);
    if (declaration == nullptr) return {};
    return declaration->fencing;
  }

  [[nodiscard]] std::optional<Notice> check_fence(NodeId id, const FenceForDrill& fence) const {
    if (id == sender_) return notice::drill_fence_own_node();
    if (!fence.level.empty() && std::ranges::count(levels_of(id), fence.level) == 0) {
      return notice::drill_device_unknown(fence.node, fence.level);
    }
    if (fence.level.empty() && !may_be_armed(state_.nodes.at(id))) {
      return notice::drill_watchdog_not_armed();
    }
    return drill_fence_blocker(state_, id, body_.request.canary);
  }

  void record_command(std::optional<NodeId> node, Notice what) const {
    record(state_, EventKind::command, node, std::nullopt, std::move(what));
    demand_durable(state_);
  }

  ClusterState& state_;
  const NodeId sender_;
  const DrillCommandEntry& body_;
};

std::optional<Notice> check_owner(const ClusterState& state, const DrillCommand& request) {
  const auto& run = state.drill.run;
  const bool begins = std::holds_alternative<BeginDrill>(request.action);
  if (!begins && (!run || run->canary != request.canary)) {
    return notice::drill_not_running(canary_name(request.canary));
  }
  if (!run || (!begins && run->owner == request.owner)) return std::nullopt;
  const bool renews = std::holds_alternative<RenewDrill>(request.action);
  if (renews && is_abandoned(*run, state.time)) return std::nullopt;
  if (begins) return notice::drill_in_progress(canary_name(run->canary), run->by);
  return notice::drill_not_running(canary_name(request.canary));
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const DrillCommandEntry& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::command_sender_not_synced();
  if (auto rejection = check_owner(state, body.request)) return rejection;
  if (auto rejection = std::visit(DrillActions(entry, body), body.request.action)) return rejection;
  if (state.drill.run) state.drill.run->renewed = state.time;
  return std::nullopt;
}

}  // namespace clusterd
