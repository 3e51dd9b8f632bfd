#include "clusterd/engine/vm/fault_tolerance/pairs.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/vm/fault_tolerance/declaration_checks.h"
#include "clusterd/notices/fault_tolerance.h"

namespace clusterd {
namespace {

// A secondary that has been synchronized for this long ends a series of failures.
constexpr Duration kStablePair{60000};

bool is_in_ring(const ClusterState& state, const NodeBoot& host) {
  const auto node = state.nodes.find(host.node);
  if (node == state.nodes.end() || node->second.boot != host.boot || is_dead(state, host)) {
    return false;
  }
  return member_of(state, host.node) != nullptr || state.view.daemon_down.contains(host.node);
}

void end_secondary(ClusterState& state, VmState& vm) {
  FaultTolerance& pair = *vm.fault_tolerance;
  pair.secondary.reset();
  pair.voided = OpId{state.position.epoch, state.position.index};
  if (vm.holders.empty()) pair.run.reset();
}

// The target of a handover is a holder, and the end of that migration removes its copy.
void order_removal(const ClusterState& state, VmState& vm, const Secondary& secondary) {
  const auto node = state.nodes.find(secondary.host.node);
  if (node == state.nodes.end() || is_dead(state, secondary.host)) return;
  if (vm.stale_target || vm.holders.contains(secondary.host)) return;
  const Member* member = member_of(state, secondary.host.node);
  vm.stale_target = {.id = secondary.id,
                     .kind = VmOpKind::migrate_cleanup,
                     .executor = secondary.host,
                     .executor_incarnation = member ? member->incarnation : Incarnation{},
                     .since = state.time,
                     .deadline = state.time + 2 * start_timeout(state, vm),
                     .migration = MigrationOperation{secondary.host}};
}

void delay_next_secondary(const ClusterState& state, FaultTolerance& pair, VoidCause cause) {
  const Secondary& last = *pair.secondary;
  const Timers& timers = state.config.cluster.timers;
  if (last.phase == SecondaryPhase::synchronized && state.time - last.since >= kStablePair) {
    pair.failures = 0;
  }
  pair.next = state.time;
  pair.failed_on.reset();
  if (cause == VoidCause::cancelled) pair.next = state.time + timers.restart_backoff_max;
  if (cause != VoidCause::failure) return;
  pair.failed_on = last.host.node;
  if (pair.failures++ == 0) return;
  pair.next =
      state.time + backoff(timers.restart_backoff, timers.restart_backoff_max, pair.failures - 1);
}

using Invalidity = std::optional<std::pair<VoidCause, Notice>>;

// Returns why the guest may have done, or will do, something that the secondary does not follow.
Invalidity divergence(const ClusterState& state, const VmState& vm, const Secondary& secondary) {
  const auto is_stranger = [&](const auto& holder) {
    return holder.first != secondary.primary &&
           !(vm.operation && migrates_to(*vm.operation, holder.first));
  };
  if (!should_run(vm) || vm.generation != secondary.generation ||
      std::ranges::any_of(vm.holders, is_stranger)) {
    return {{VoidCause::decision, notice::secondary_superseded()}};
  }
  // The entries that were lost may have voided it (R10).
  if (!state.is_accepted()) return {{VoidCause::decision, notice::secondary_untrusted()}};
  // The operator may now change the disk, which a later takeover would replace.
  if (!state.is_armed() && vm.holders.empty()) {
    return {{VoidCause::decision, notice::secondary_guest_ended()}};
  }
  if (auto changed = device_blocker(state, vm)) return {{VoidCause::decision, *changed}};
  return std::nullopt;
}

// Returns why a secondary that is not taking over is void.
Invalidity invalidity(const ClusterState& state, const VmState& vm, const Secondary& secondary) {
  if (auto diverged = divergence(state, vm, secondary)) return diverged;
  if (vm.stale_target) return {{VoidCause::failure, notice::secondary_handover_failed()}};
  if (!is_in_ring(state, secondary.host)) {
    return {{VoidCause::decision,
             notice::secondary_node_absent(node_name(state, secondary.host.node))}};
  }
  if (secondary.phase == SecondaryPhase::synchronized) return std::nullopt;
  if (vm.holders.empty()) return {{VoidCause::decision, notice::secondary_primary_ended()}};
  const bool is_starting = secondary.phase == SecondaryPhase::starting;
  const NodeId executor = (is_starting ? secondary.host : secondary.primary).node;
  const Member* member = member_of(state, executor);
  if (member != nullptr && member->incarnation == secondary.driver) return std::nullopt;
  return {{VoidCause::failure, notice::secondary_daemon_restarted(node_name(state, executor))}};
}

void settle_secondary(ClusterState& state, const VmId& id, const VmState& vm) {
  const Secondary* secondary = secondary_of(vm);
  if (secondary == nullptr) {
    if (!is_replicable(vm) || !vm.holders.empty()) return;
    state.vms.at(id).fault_tolerance->run.reset();
  } else if (secondary->phase == SecondaryPhase::taking_over) {
    if (vm.operation && vm.operation->kind == VmOpKind::migrate_finish) return;
    end_secondary(state, state.vms.at(id));
  } else if (const Invalidity invalid = invalidity(state, vm, *secondary)) {
    void_secondary(state, id, invalid->first, invalid->second);
  } else {
    return;
  }
  erase_unused_tombstone(state, id);
}

}  // namespace

std::optional<Notice> disk_job_ban(const VmState& vm) {
  if (!is_fault_tolerant(vm)) return std::nullopt;
  return notice::fault_tolerance_excludes_disk_jobs(vm.name);
}

const Secondary* synchronized_secondary(const VmState& vm) {
  const Secondary* secondary = secondary_of(vm);
  return secondary && secondary->phase == SecondaryPhase::synchronized ? secondary : nullptr;
}

bool is_takeover(const VmState& vm) {
  const auto& open = vm.operation;
  return open && open->kind == VmOpKind::migrate_finish &&
         (ended_with_node(open->cause) || open->cause == Cause::restart_in_place);
}

std::optional<Notice> pair_blocker(const ClusterState& state, NodeId node) {
  if (is_satellite(state, node)) return notice::excluded_satellite_secondary();
  if (state.nodes.at(node).facts.qemu_version >= kFaultTolerantQemu) return std::nullopt;
  return notice::excluded_old_qemu();
}

Resources secondary_usage(const VmState& vm, NodeId node) {
  const Secondary* secondary = secondary_of(vm);
  if (secondary == nullptr || secondary->host.node != node) return {};
  return vm.holders.contains(secondary->host) ? Resources{vm.size.memory, 0}
                                              : secondary_size(vm.size);
}

void declare_fault_tolerance(VmState& vm, bool declared) {
  if (declared && !vm.fault_tolerance) vm.fault_tolerance.emplace();
  if (vm.fault_tolerance) vm.fault_tolerance->declared = declared;
}

void begin_replicable_run(const ClusterState& state, VmState& vm, NodeId node,
                          bool reports_panics) {
  if (!vm.fault_tolerance) return;
  FaultTolerance& pair = *vm.fault_tolerance;
  pair = {.declared = pair.declared, .voided = pair.voided};
  if (!pair.declared || pair_blocker(state, node) || has_changed_devices(vm)) return;
  if (vm.disks.restore) return;  // the guest may boot from an overlay
  const VmDeclaration& declaration = *vm_declaration(state, vm);
  pair.run = {state.config.domain_xml.at(declaration.domain.xml),
              replicated_disks(declaration).front().substr(kDiskKey.size()), reports_panics,
              state.time, declaration.domain.cpu.mode};
}

void follow_handover(const ClusterState& state, VmState& vm) {
  if (secondary_of(vm) == nullptr) return;
  Secondary& secondary = *vm.fault_tolerance->secondary;
  secondary.generation = vm.generation;
  if (vm.operation->kind != VmOpKind::migrate_finish) return;
  secondary.phase = SecondaryPhase::taking_over;
  secondary.since = state.time;
}

void void_secondary(ClusterState& state, const VmId& id, VoidCause cause, const Notice& reason) {
  if (secondary_of(std::as_const(state).vms.at(id)) == nullptr) return;
  VmState& vm = state.vms.at(id);
  FaultTolerance& pair = *vm.fault_tolerance;
  const Secondary secondary = *pair.secondary;
  const Notice voided =
      notice::secondary_voided(vm.name, node_name(state, secondary.host.node), reason);
  const bool failed = cause == VoidCause::failure || reason == notice::secondary_node_absent;
  report_result(state, {secondary.id}, failed ? TaskOutcome::failed : TaskOutcome::cancelled,
                {voided});
  if (should_run(vm)) record(state, EventKind::fault_tolerance, secondary.host.node, id, voided);
  pair.problem = reason;
  delay_next_secondary(state, pair, cause);
  order_removal(state, vm, secondary);
  end_secondary(state, vm);
  // The primary continues alone only when no later view can contain this secondary (F2).
  demand_durable(state);
}

void settle_secondaries(ClusterState& state) {
  for (const auto& [id, vm] : state.vms.in(VmSet::fault_tolerant)) {
    settle_secondary(state, VmId(id), vm);
  }
}

}  // namespace clusterd
