#include "clusterd/engine/cluster/fencing/fence_executor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/fencing/device_trust.h"
#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/cluster/fencing/fence_levels.h"
#include "clusterd/engine/cluster/fencing/late_cut.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

bool is_regular_check(const ClusterState& state, const PowerOperation& operation) {
  return operation.kind == PowerOpKind::power_status && in_view(state, operation.target);
}

FenceLevels levels_for_operation(const ClusterState& state, NodeId target, const NodeState& node) {
  const PowerOperation& operation = *node.power;
  const bool is_check = is_regular_check(state, operation);
  FenceLevels levels =
      is_check ? fence_levels_to_check(state, target) : usable_fence_levels(state, target);
  // The device monitor queries all devices of a member at once. A lost node is queried by level.
  if (is_check) {
    for (; levels.size() > 1; levels.erase(levels.begin() + 1)) {
      levels[0].insert(levels[0].end(), levels[1].begin(), levels[1].end());
    }
  }
  if (operation.kind == PowerOpKind::power_on) return levels;
  const DrillFence* drill = drill_fence_of(state, node, operation.target.boot);
  // The operator has accepted the risk of only one level. The first one backs up the watchdog.
  if (operation.kind == PowerOpKind::fence && !node.loss && drill != nullptr &&
      (node.fence_requested || drill->level.empty())) {
    std::erase_if(levels, [&](const std::vector<NamedDevice>& level) {
      return !drill->level.empty() &&
             !std::ranges::equal(level, drill->level, {}, &NamedDevice::name);
    });
    if (levels.size() > 1) levels.resize(1);
  }
  // Fencing levels are tried until one succeeds. A level whose "off" confirms nothing (R17) comes
  // last, or its success would keep a trusted level from being tried.
  const auto is_trusted = [&](const std::vector<NamedDevice>& level) {
    return std::all_of(level.begin(), level.end(), [&](const NamedDevice& device) {
      return is_off_trusted(node, device.name, operation.target.boot);
    });
  };
  const auto untrusted = std::stable_partition(levels.begin(), levels.end(), is_trusted);
  if (operation.kind == PowerOpKind::fence) return levels;
  // In a query, such an "off" would hide the "on" of a trusted level.
  if (untrusted != levels.begin()) levels.erase(untrusted, levels.end());
  if (!node.power_watch || node.power_watch->status != Power::off) return levels;
  // The second "off" must come from the same level (R18), and need not wait for a dead BMC again.
  std::stable_partition(levels.begin(), levels.end(), [&](const std::vector<NamedDevice>& level) {
    return std::ranges::equal(level, node.power_watch->level, {}, &NamedDevice::name);
  });
  return levels;
}

// Returns why the node's open operation must not begin, although the coordinator has decided it.
std::optional<Notice> dispatch_blocker(const ClusterState& state, const NodeState& node) {
  const PowerOpKind kind = node.power->kind;
  const bool requested =
      node.fence_requested || (node.loss && node.loss->manual == ManualFence::requested);
  if (requested || kind == PowerOpKind::power_status) return std::nullopt;
  if (!state.is_armed()) return disarm_notice(state);  // R28
  // R41: satellites that fall silent together with a voter are reported only in the new view,
  // at the same time as the coordinator decides to fence that voter.
  return kind == PowerOpKind::fence && node.loss ? satellite_loss_blocker(state) : std::nullopt;
}

// Returns why no level of the node may be used, if that is because of a device's identity.
std::optional<Notice> misdirected_device(const NodeState& node) {
  for (const auto& [device, known] : node.device_status) {
    if (is_misdirected(known.identity)) return device_problem(node, device);
  }
  return std::nullopt;
}

// Returns whether every synced voter has probed the satellites since the barrier.
bool have_all_probed(const ClusterState& state, LogIndex barrier) {
  return std::ranges::all_of(state.view.voters, [&](const auto& voter) {
    if (voter.second.phase != MemberPhase::synced) return true;
    const auto report = state.satellites.reports.find(voter.first);
    return report != state.satellites.reports.end() && report->second.barrier.index >= barrier;
  });
}

}  // namespace

void FenceExecutor::on(StepContext& context, const PowerOperationEnded& event) {
  const auto found = operations_.find(event.op);
  if (found == operations_.end() || found->second.result) return;
  found->second.ended_at = context.now();
  found->second.result = PowerOperationResult{event.op,       event.target, event.outcome,
                                              event.statuses, event.level,  event.detail};
  found->second.result->checks = event.checks;
  found->second.result->switched = event.switched;
  found->second.result->access = event.access;
  const auto target = context.state().nodes.find(event.target);
  if (target == context.state().nodes.end()) return;
  if (const auto& power = target->second.power; power && power->id == event.op) {
    found->second.result->took =
        std::clamp(context.cluster_now() - power->since, Duration(0), limits::kDuration);
  }
}

void FenceExecutor::on_applied(StepContext& context, const Tick& tick) {
  const auto found = operations_.find(tick.fence);
  if (found != operations_.end()) found->second.barrier = context.state().position.index;
}

void FenceExecutor::cancel_closed(StepContext& context) {
  if (!context.follows_log()) return;
  const auto& nodes = context.state().nodes;
  for (auto local = operations_.begin(); local != operations_.end();) {
    const bool open = std::any_of(nodes.begin(), nodes.end(), [&](const auto& node) {
      return node.second.power && node.second.power->id == local->first;
    });
    if (open) {
      ++local;
      continue;
    }
    if (!local->second.result) context.emit(CancelPower{local->first});
    local = operations_.erase(local);
  }
}

void FenceExecutor::report_results(StepContext& context) {
  if (!context.follows_log()) return;
  for (auto& [op, local] : operations_) {
    if (local.result && may_report(context, local)) context.propose(*local.result);
  }
}

// A miswired device may power off the wrong node. The result of a fence is therefore reported only
// after all synced members have acknowledged a barrier, which is a Tick entry. A powered-off node
// cannot do that, so its loss is logged first (R17). Without the barrier, a delayed Corosync token
// could still deliver the result in the old view.
bool FenceExecutor::may_report(StepContext& context, LocalOperation& local) {
  constexpr Duration kPowerOffDelay{2000};
  PowerOperationResult& result = *local.result;
  const auto& open = context.state().nodes.at(result.target).power;
  if (!open || open->id != result.op) return true;
  const ClusterState& state = context.state();
  if (is_regular_check(state, *open)) return may_report_check(context, local);
  if (open->kind != PowerOpKind::fence || result.outcome != Outcome::done) return true;
  if (result.is_provisional) {
    if (!open->awaits_cut) return true;
    result.is_provisional = false;
    local.barrier = {};
    local.suspects.reset();
  }
  if (local.barrier != LogIndex{}) {
    if (!context.stable(local.barrier) || !are_satellites_accounted_for(state, local)) return false;
    result.is_provisional = may_await_cut(state, *open, result.level);
    return true;
  }
  // A node that leaves the ring during this wait may only be isolated, so it is never shortened.
  Instant cut_due = local.ended_at + power_cut_wait(state, result.target, result.level);
  // A heartbeat would keep the devices untrusted, and still counts for a while after the cut.
  if (open->awaits_cut && !may_be_in_ring(state, open->target) &&
      sign_of_life(state, result.target)) {
    cut_due = cut_due + kHeartbeatTimeout;
  }
  if (context.now() < cut_due) {
    context.wake_at(cut_due);
    return false;
  }
  // If the target still acknowledges the barrier, its devices become untrusted. A relay may open
  // only after its device has reported "off", so wait before sending the barrier.
  const Instant powered_off = local.ended_at + kPowerOffDelay;
  const bool responds = is_satellite(state, result.target)
                            ? !is_suspect(state, result.target)
                            : context.view()->ring.contains(result.target);
  if (responds && context.now() < powered_off) {
    context.wake_at(powered_off);
  } else {
    context.propose(Tick{result.op});
  }
  return false;
}

// The "off" of a member withdraws the trust in its device, but the member may have just lost its
// power. The result therefore waits until the member has responded after a barrier, or has left.
bool FenceExecutor::may_report_check(StepContext& context, const LocalOperation& local) {
  const PowerOperationResult& result = *local.result;
  const auto is_off = [](const auto& status) { return status.second == Power::off; };
  if (std::ranges::none_of(result.statuses, is_off)) return true;
  if (local.barrier == LogIndex{}) {
    context.propose(Tick{result.op});
    return false;
  }
  const ClusterState& state = context.state();
  if (!is_satellite(state, result.target)) return context.stable(local.barrier);
  return have_all_probed(state, local.barrier) && !is_suspect(state, result.target);
}

// Satellites acknowledge nothing. Instead, every synced voter probes them after the barrier, and
// each that has not replied must then respond or be declared lost (R41).
bool FenceExecutor::are_satellites_accounted_for(const ClusterState& state, LocalOperation& local) {
  const SatelliteTable& table = state.satellites;
  if (table.nodes.empty() || table.barrier.index < local.barrier) return true;
  if (!local.suspects) {
    if (!have_all_probed(state, local.barrier)) return false;
    local.suspects = undecided_satellites(state);
  }
  erase_if(*local.suspects, [&](NodeId id) { return !is_undecided(state, id); });
  return local.suspects->empty();
}

void FenceExecutor::dispatch(StepContext& context) {
  if (context.may_execute()) {
    for (const NodeId id : context.index().under_power_operation) {
      begin(context, id, context.state().nodes.at(id));
    }
  } else if (context.must_decline_operations()) {
    return_unstarted(context);
  }
}

void FenceExecutor::begin(StepContext& context, NodeId target, const NodeState& node) {
  const ClusterState& state = context.state();
  const PowerOperation& operation = *node.power;
  if (operation.executor != context.self_boot() || operations_.contains(operation.id)) return;
  if (!context.may_begin(operation.id)) return;
  LocalOperation& local = operations_[operation.id];
  if (!context.begin_once(operation.id)) {
    local.result = PowerOperationResult{operation.id,
                                        target,
                                        Outcome::unknown,
                                        {},
                                        {},
                                        {},
                                        notice::power_operation_already_executed()};
    return;
  }
  FenceLevels levels = levels_for_operation(state, target, node);
  std::optional<Notice> reason = dispatch_blocker(state, node);
  if (!reason && levels.empty()) reason = misdirected_device(node);
  if (reason) {
    local.result = PowerOperationResult{
        operation.id, target, Outcome::failed_without_effect, {}, {}, {}, std::move(reason)};
    context.wake_at(context.now());  // the next step reports it
    return;
  }
  DispatchPower request{operation.id,
                        operation.kind,
                        target,
                        node_name(state, target),
                        std::move(levels),
                        context.timers().fence_retries};
  if (is_regular_check(state, operation) && state.feature_level >= kDeviceIdentityLevel) {
    request.hosts = host_uuids(state);
  }
  context.emit(std::move(request));
}

void FenceExecutor::return_unstarted(StepContext& context) {
  for (const auto& [id, node] : context.state().nodes) {
    if (!node.power || node.power->executor != context.self_boot()) continue;
    const OpId& op = node.power->id;
    if (operations_.contains(op)) continue;
    const Outcome outcome =
        context.begin_once(op) ? Outcome::failed_without_effect : Outcome::unknown;
    operations_[op].result =
        PowerOperationResult{op, id, outcome, {}, {}, {}, notice::executor_lost_quorum()};
    context.wake_at(context.now());  // the next step reports it
  }
}

}  // namespace clusterd
