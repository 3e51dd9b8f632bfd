#include "clusterd/engine/placement/secondaries/pair_status.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/protection/failure_model.h"
#include "clusterd/engine/placement/secondaries/apply_secondaries.h"
#include "clusterd/engine/placement/secondaries/plan_secondaries.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/fault_tolerance.h"

namespace clusterd {
namespace {

// Returns why the loss of the primary might not be followed by a takeover.
std::optional<Notice> doubt_about(const ClusterState& state, const VmId& id, ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  const Secondary& secondary = *secondary_of(vm);
  if (auto blocker = start_blocker(state)) return blocker;
  if (!is_reporting(state, secondary.primary) ||
      now - secondary.measured_at > 3 * kCheckpointReportInterval) {
    return notice::unprotected_not_reported(node_name(state, secondary.primary.node));
  }
  const NodeId primary = secondary.primary.node;
  const FailureOutcome loss = FailureModel(state, now).outcome({primary});
  if (loss.halted || loss.unconfirmed.contains(primary)) {
    return notice::unprotected_unfenceable(node_name(state, primary));
  }
  return continuation_blocker(state, id);
}

FaultToleranceReport report_pair(const ClusterState& state, const VmId& id, ClusterTime now) {
  using enum FaultToleranceState;
  const VmState& vm = state.vms.at(id);
  const Secondary& secondary = *secondary_of(vm);
  FaultToleranceReport report{synchronizing, node_name(state, secondary.host.node),
                              describe_secondary(state, vm)};
  if (secondary.phase < SecondaryPhase::synchronized) {
    if (vm.fault_tolerance->failures < 2) return report;
    // The alarm must not end with each new attempt.
    report.reason = notice::unprotected_retrying(*report.reason, vm.fault_tolerance->problem);
    return report;
  }
  if (!vm.holders.contains(secondary.primary) || is_lost(state, secondary.primary)) {
    report.state = taking_over;
    report.reason = notice::takeover_pending(vm.name, report.secondary);
    return report;
  }
  report.reason = doubt_about(state, id, now);
  report.state = report.reason ? unprotected : protected_;
  if (report.reason) return report;
  report.checkpoints_per_minute = secondary.measured.checkpoints_per_minute;
  report.paused_percent = (secondary.measured.paused_permille + 5) / 10;
  return report;
}

}  // namespace

std::optional<FaultToleranceReport> report_fault_tolerance(const ClusterState& state,
                                                           const VmId& id, const VmPlan& plan,
                                                           ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  if (!is_fault_tolerant(vm)) return std::nullopt;
  if (!vm.fault_tolerance->declared) {
    return FaultToleranceReport{.reason = notice::unprotected_not_declared(vm.name)};
  }
  if (secondary_of(vm) != nullptr) return report_pair(state, id, now);
  if (!active_on(vm) || !should_run(vm)) return FaultToleranceReport{};
  if (auto stall = vm_storage().held_io(state, vm, active_on(vm)->node)) {
    return FaultToleranceReport{FaultToleranceState::unprotected, "", std::move(stall)};
  }
  const auto next = next_secondary(state, id, plan, now);
  const auto* node = std::get_if<NodeId>(&next);
  const Notice reason = node != nullptr
                            ? notice::secondary_starting(vm.name, node_name(state, *node))
                            : std::get<Notice>(next);
  const bool is_due = node != nullptr || reason == notice::unprotected_changes_pending ||
                      reason == notice::unprotected_booting;
  return FaultToleranceReport{
      is_due ? FaultToleranceState::synchronizing : FaultToleranceState::unprotected, "", reason};
}

std::optional<Notice> fault_tolerance_alarm(const VmReport& vm) {
  const auto& pair = vm.fault_tolerance;
  if (!pair || vm.state != VmStatus::running) return std::nullopt;
  const bool retries = pair->reason && *pair->reason == notice::unprotected_retrying;
  if (pair->state != FaultToleranceState::unprotected && !retries) return std::nullopt;
  return notice::alarm_vm_not_fault_tolerant(vm.name, pair->reason);
}

}  // namespace clusterd
