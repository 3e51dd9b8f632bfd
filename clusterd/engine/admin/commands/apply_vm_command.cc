// Applies `clusterctl vm` commands. They change what a VM should do; the planner then acts on that.
#include <array>
#include <optional>
#include <string_view>

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/admin/tasks/vm_command_tasks.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/placement/balance/balance_guard.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/engine/placement/scheduler/restart_moves.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/lifecycle/apply_guest.h"
#include "clusterd/engine/vm/readiness/apply_readiness.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/requests.h"

namespace clusterd {
namespace {

// The subcommands of `clusterctl vm`, indexed by VmCommandKind.
constexpr auto kVmCommandNames = std::to_array<std::string_view>(
    {"start", "stop", "restart", "manage", "unmanage", "migrate", "migrate-cancel", "release",
     "accept-storage", "stop --force", "reset-health"});
static_assert(kVmCommandNames.size() == static_cast<std::size_t>(enum_last(VmCommandKind{})) + 1);

void set_desired_state(VmState& vm, VmCommandKind kind, ClusterTime now) {
  const DesiredState before = desired(vm);
  switch (kind) {
    case VmCommandKind::start:
      vm.commanded = DesiredState::running;
      vm.restraints.parked = false;
      break;
    case VmCommandKind::stop:
    case VmCommandKind::force_stop:
      vm.commanded = DesiredState::stopped;
      break;
    case VmCommandKind::restart:
      break;
    case VmCommandKind::manage:
      vm.commanded.reset();
      if (vm.declared == DesiredState::unmanaged) vm.commanded = DesiredState::running;
      break;
    case VmCommandKind::unmanage:
      vm.commanded = DesiredState::unmanaged;
      break;
    case VmCommandKind::release:
      release_hold(vm);
      vm.next_cause = Cause::restart_command;  // a recovery, so degraded mode applies
      vm.eligible_since = now;
      break;
    case VmCommandKind::migrate:
    case VmCommandKind::migrate_cancel:
    case VmCommandKind::accept_storage:
    case VmCommandKind::reset_health:
      return;
  }
  vm.restart_requested = kind == VmCommandKind::restart && active_on(vm);
  vm.restraints.forced_off = kind == VmCommandKind::force_stop && !vm.holders.empty();
  vm.guest_off = false;
  vm.failures = FailureRecord{};
  vm.stops_failed = 0;
  vm.next_stop = ClusterTime{};
  // A repeated command must not restart the `start_after` timeout.
  if (desired(vm) != before) vm.eligible_since = now;
}

std::optional<Notice> check_restart(const ClusterState& state, const VmId& id, const VmState& vm) {
  if (desired(vm) != DesiredState::running) return notice::restart_vm_not_started(vm.name);
  const auto host = active_on(vm);
  if (host && synced_member(state, host->node) == nullptr) {
    return notice::restart_daemon_down(vm.name, node_name(state, host->node));
  }
  if (!host || !state.nodes.at(host->node).maintenance) return std::nullopt;
  // The VM starts on a drained node only beside its affinity group, and may otherwise only stop.
  // The free room that check_constraints() sees may be reserved for another VM that is moving.
  for (const auto& [other_id, other] : state.vms) {
    const auto there = other.restart_requested ? active_on(other) : std::nullopt;
    const bool moves =
        moving_from(state, other) || (there && state.nodes.at(there->node).maintenance);
    if (moves && other_id != id) return notice::operation_in_progress(other.name);
  }
  NoCandidate none;
  for (const auto& [node, record] : state.nodes) {
    auto excluded = check_constraints(state, id, node, state.time);
    if (!excluded) return std::nullopt;
    none.excluded.push_back(std::move(*excluded));
  }
  return describe(state, none);
}

std::optional<Notice> cancel_migration(ClusterState& state, VmId id, VmState& vm) {
  const bool in_progress = vm.operation && vm.operation->kind == VmOpKind::migrate;
  if (!in_progress && !vm.migration.requested) return notice::migrate_nothing_to_cancel(vm.name);
  if (in_progress) vm.operation->migration->cancelled = true;
  vm.migration.requested.reset();
  record(state, EventKind::command, std::nullopt, id, notice::command_migrate_cancel(vm.name));
  demand_durable(state);
  return std::nullopt;
}

// The move has passed admission control already, and stays as it is.
std::optional<Notice> join_migration(ApplyContext& entry, const VmCommandEntry& body) {
  ClusterState& state = entry.state;
  if (auto rejection = check_command_task(state, body)) return rejection;
  entry.task = follow_move(state, body.vm, body.to);
  record(state, EventKind::command, std::nullopt, body.vm,
         notice::command_vm("migrate", state.vms.at(body.vm).name));
  demand_durable(state);
  return std::nullopt;
}

// This only records the request. The MigrateVm entry that follows checks the hard constraints on
// the target before anything is migrated (S4).
std::optional<Notice> request_migration(ApplyContext& entry, const VmCommandEntry& body) {
  ClusterState& state = entry.state;
  const VmState& vm = state.vms.at(body.vm);
  const bool has_task = body.as_task && state.feature_level >= kMigrationTaskLevel;
  if (has_task && is_moving_to(state, vm, body.to)) return join_migration(entry, body);
  if (auto rejection = check_migrate_command(state, body)) return rejection;
  if (auto rejection = has_task ? check_command_task(state, body) : std::nullopt) return rejection;
  if (body.decision && body.decision->generation != vm.generation) return notice::proposal_stale();
  if (auto rejection = check_decision(state, body.decision)) return rejection;
  const NodeBoot source = *active_on(vm);
  const std::optional<NodeId> target = body.decision->target;
  if (!target || !state.nodes.contains(*target) || target == source.node ||
      (body.to && body.to != target)) {
    return notice::proposal_stale();
  }
  // The members of an affinity group follow to the same node, one after the other.
  std::vector<VmId> group = Relations(state.config).of(body.vm).group;
  if (group.empty()) group.push_back(body.vm);
  for (const VmId& id : group) {
    VmState& member = state.vms.at(id);
    if (!member.holders.contains(source)) continue;
    member.migration = MigrationState{.requested = MigrationRequest{target},
                                      .next = state.time,
                                      .home = member.migration.home,
                                      .cooldown_until = cooldown_end(state)};
  }
  if (has_task) entry.task = follow_move(state, body.vm, body.to);
  count_admission(state, body.command);
  entry.note = body.decision->warning;
  record(state, EventKind::command, source.node, body.vm,
         notice::command_migrate(vm.name, node_name(state, *target)));
  demand_durable(state);
  return std::nullopt;
}

}  // namespace

std::optional<Notice> check_migrate_command(const ClusterState& state, const VmCommandEntry& body) {
  const VmState& vm = state.vms.at(body.vm);
  if (vm.operation) return notice::operation_in_progress(vm.name);
  // The copy left by a failed migration is destroyed in a moment, unless that node's daemon is
  // down.
  if (vm.stale_target && synced_member(state, vm.stale_target->executor.node) == nullptr) {
    return notice::migrate_cleanup_pending(vm.name,
                                           node_name(state, vm.stale_target->executor.node));
  }
  if (vm.migration.requested) return notice::migrate_already_requested(vm.name);
  if (is_migrating_out(vm)) return notice::migrate_external_active(vm.name);
  const auto source = active_on(vm);
  if (!source || !should_run(vm) || vm.holders.size() != 1) {
    return notice::migrate_vm_not_running(vm.name);
  }
  if (body.to == source->node) {
    const std::string node = node_name(state, source->node);
    if (!is_reporting(state, *source)) return notice::vm_state_unconfirmed(vm.name, node);
    return notice::migrate_already_on_node(vm.name, node);
  }
  return std::nullopt;
}

std::optional<VmState> new_demand(const VmState& vm, VmCommandKind kind, ClusterTime now) {
  if (should_run(vm)) return std::nullopt;
  VmState after = vm;
  set_desired_state(after, kind, now);
  if (!should_run(after)) return std::nullopt;
  return after;
}

std::optional<Notice> on(ApplyContext& entry, const VmCommandEntry& body) {
  ClusterState& state = entry.state;
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return notice::unknown_vm(body.vm.str());
  VmState& vm = found->second;
  if (vm.tombstone) return release_deleted(state, body, vm);
  if (auto rejection = hold_blocker(state, vm, body.kind)) return rejection;
  const bool runs = body.kind == VmCommandKind::start || body.kind == VmCommandKind::restart;
  if (runs && vm.restraints.plan >= PlanGate::closed) return plan_blocker(state, body.vm);
  if (body.kind == VmCommandKind::migrate) return request_migration(entry, body);
  if (body.kind == VmCommandKind::migrate_cancel) return cancel_migration(state, body.vm, vm);
  if (body.kind == VmCommandKind::accept_storage) return accept_storage(state, body.vm, body.to);
  if (body.kind == VmCommandKind::reset_health) return reset_health(state, body.vm, vm);
  if (body.kind == VmCommandKind::restart) {
    if (auto rejection = check_restart(state, body.vm, vm)) return rejection;
    if (auto unsafe = disk_blocker(state, body.vm, vm)) return unsafe;  // it would only stop
  }
  if (auto rejection = check_command_task(state, body)) return rejection;
  if (new_demand(vm, body.kind, state.time)) {
    if (auto rejection = check_decision(state, body.decision)) return rejection;
    count_admission(state, body.command);
    entry.note = body.decision->warning;
  }
  track_command(entry, body);
  const DesiredState before = desired(vm);
  const std::optional<Hold> hold = vm.hold;
  set_desired_state(vm, body.kind, state.time);
  // A source that has shut down resumes no saved copy, and may not return for a long time (R30).
  if (hold && !vm.hold && hold->cause == HoldCause::saved &&
      !may_run_unreported_vms(state, hold->source)) {
    vm.awaiting.erase(hold->source);
  }
  if (desired(vm) != before) renew_pending_boot(state, vm);  // a repeated command hides no alarm
  if (is_stop(body.kind) && vm.disks.restore) vm.disks.restore->starts_vm = false;
  if (body.kind == VmCommandKind::start && body.to) vm.awaiting.erase(*body.to);
  record(state, EventKind::command, std::nullopt, body.vm,
         notice::command_vm(kVmCommandNames.at(static_cast<std::size_t>(body.kind)), vm.name));
  if (entry.note) record(state, EventKind::alarm, std::nullopt, body.vm, *entry.note);
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
