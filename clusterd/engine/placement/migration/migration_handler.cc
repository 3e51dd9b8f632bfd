#include "clusterd/engine/placement/migration/migration_handler.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/disks/change_records.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/resources.h"

namespace clusterd {
namespace {

// Returns why the source must not begin or continue the copy.
std::optional<Notice> copy_blocker(const StepContext& context, const VmState& vm) {
  const ClusterState& state = context.state();
  const MigrationOperation& migration = *vm.operation->migration;
  const NodeId target = migration.target.node;
  if (migration.cancelled) return notice::migration_abort_by_operator();
  // No daemon would report the end of the copy, and the target would wait for that report.
  if (context.stopping()) return notice::migration_abort_source_stopping();
  if (!should_run(vm)) return notice::migration_abort_vm_not_wanted();
  // A restricted view may not act on VMs (R8), so the target could not resume the copy.
  if (state.view.authority == Authority::restricted) return view_blocker(state);
  const NodeState& node = state.nodes.at(target);
  if (node.clean_shutdown) return notice::migration_abort_target_stopping(node_name(state, target));
  if (is_shutting_down(node)) {
    return notice::migration_abort_target_shutdown(node_name(state, target));
  }
  const Member* member = synced_member(state, target);
  if (member == nullptr || member->boot != migration.target.boot) {
    return notice::migration_abort_target_not_synced(node_name(state, target));
  }
  if (node.facts.no_quorum) return notice::migration_abort_quorum_lost(node_name(state, target));
  if (auto different = different_storage_on(state, vm, target)) return different;
  return vm_storage().migration_failure(state, vm, target);
}

// Repeats the request every second, because libvirt may not have begun the migration yet.
void cancel_copy(StepContext& context, const OpId& op, LocalVmOperation& local,
                 const Notice& reason) {
  constexpr Duration kInterval{1000};
  if (local.phase == LocalPhase::finished || local.query) return;
  if (!local.cancel_reason) {
    local.cancel_reason = reason;
    local.cancel_at = context.now();
  }
  if (context.now() >= local.cancel_at) {
    local.cancel_at = context.now() + kInterval;
    context.emit(CancelMigration{op, local.vm});
  }
  context.wake_at(local.cancel_at);
}

// Keeps the VM from counting as stuck, and its task from expiring.
void extend_deadline(StepContext& context, const VmId& id, const VmOperation& operation) {
  const Duration wait = (operation.deadline - context.cluster_now()) - kMigrationPeriod / 2;
  if (wait > Duration(0)) return context.wake_at(context.now() + wait);
  context.propose(ExtendMigration{operation.id, id});
}

// Only its daemon can disconnect a primary, and only in a committed view (F2). Until then, the
// guest would stall without its void secondary.
bool keeps_primary_running(const StepContext& context, const VmState& vm,
                           const VmOperation& operation) {
  const ClusterState& state = context.state();
  const bool is_removal = vm.stale_target && vm.stale_target->id == operation.id;
  return is_removal && is_replicable(vm) &&
         std::ranges::any_of(vm.holders, [&](const auto& holder) {
           return member_of(state, holder.first.node) == nullptr || view_blocker(state);
         });
}

// A copy that libvirt cannot resume before the deadline is destroyed, and the VM is restarted. So
// is one whose mirror became stale here during the transfer (M5).
void resume_or_destroy_copy(StepContext& context, const VmId& vm, const VmOperation& operation,
                            VmOpKind kind) {
  const ClusterState& state = context.state();
  const VmState& arrived = state.vms.at(vm);
  if (kind == VmOpKind::migrate_finish && context.cluster_now() <= operation.deadline &&
      vm_storage().may_resume_on(state, arrived, context.self().node)) {
    context.emit(FinishMigration{operation.id, vm, start_timeout(state, arrived),
                                 arrived.disks.changed_blocks, is_replicable(arrived)});
  } else {
    context.emit(DispatchStop{operation.id, vm, Duration(0), context.timers().destroy_timeout});
  }
}

}  // namespace

MigrationHandler::MigrationHandler(VmExecutor& executor, const DomainCache& domains,
                                   const HealthMonitor& health)
    : executor_(executor), domains_(domains), health_(health) {
  using enum VmOpKind;
  for (const VmOpKind kind : {migrate, migrate_finish, migrate_cleanup}) {
    executor.set_handler(kind, *this);
  }
}

void MigrationHandler::on(StepContext& context, const CopyProgress& event) {
  const auto watch = watches_.find(event.op);
  if (watch != watches_.end()) watch->second.on(context.now(), event);
  if (context.synced() && executor_.has_begun(event.op)) context.multicast(event);
}

bool MigrationHandler::on(StepContext& context, NodeId sender, const CopyProgress& progress) {
  const VmOperation* open = find_open_operation(context.state(), progress.vm, progress.op);
  if (open == nullptr || open->executor.node != sender) return false;
  std::erase_if(progress_, [&](const auto& old) {
    return find_open_operation(context.state(), old.first, old.second.op) == nullptr;
  });
  progress_[progress.vm] = progress;
  return true;
}

void MigrationHandler::cancel_without_quorum(StepContext& context) {
  if (context.view() == nullptr || context.quorate()) return;
  const ClusterState& state = context.state();
  for (const auto& [op, local] : executor_.operations()) {
    const auto vm = state.vms.find(local.vm);
    const bool outgoing = local.kind == VmOpKind::migrate && vm != state.vms.end() &&
                          vm->second.operation &&
                          vm->second.operation->executor == context.self_boot();
    if (!outgoing) continue;
    cancel_copy(context, op, executor_.at(op),
                notice::migration_abort_quorum_lost(node_name(state, context.self().node)));
  }
}

// The result of a migration invalidates the cached domain, and a query waits for the process.
void MigrationHandler::follow_exits() {
  for (const auto& [op, local] : executor_.operations()) {
    const bool has_left = local.kind == VmOpKind::migrate && local.result.outcome == Outcome::done;
    if (has_left) exiting_.insert(local.vm);
  }
  std::erase_if(exiting_, [&](const VmId& vm) {
    return domains_.find(vm) != nullptr || !domains_.is_querying(vm);
  });
}

void MigrationHandler::dispatch(StepContext& context, const VmId& id, const VmState& vm,
                                const VmOperation& operation) {
  if (!takes_part(operation, context.self_boot())) return;
  const bool begun = executor_.has_begun(operation.id);
  if (operation.kind == VmOpKind::migrate && operation.executor == context.self_boot()) {
    if (begun) {
      supervise_copy(context, vm);
    } else if (context.may_begin(operation.id) && !view_blocker(context.state())) {
      begin_copy(context, id, vm);
    }
    return;
  }
  // The guest is paused until migrate_finish runs, so that phase waits for no acknowledgement. This
  // is safe: all members have known the target as a holder since before the copy began, and the
  // guest is gone from the source. A secondary may have become a holder only now (F1).
  const bool is_urgent = operation.kind == VmOpKind::migrate_finish && !is_replicable(vm);
  if (!is_urgent && !context.may_begin(operation.id)) return;
  if (operation.kind == VmOpKind::migrate) return admit(context, id, operation);
  if (begun || keeps_primary_running(context, vm, operation)) return;
  if (operation.kind != VmOpKind::migrate_cleanup && view_blocker(context.state())) return;
  LocalVmOperation& local = executor_.begin(context, id, operation);
  if (context.begin_once(operation.id)) {
    resume_or_destroy_copy(context, id, operation, local.kind);
  } else {
    VmExecutor::revoke_and_query(context, operation.id, local);
  }
}

void MigrationHandler::begin_copy(StepContext& context, const VmId& id, const VmState& vm) {
  constexpr Duration kAdmissionTimeout{10000};
  const ClusterState& state = context.state();
  const VmOperation& operation = *vm.operation;
  const NodeId target = operation.migration->target.node;
  std::optional<Notice> blocker = copy_blocker(context, vm);
  if (!blocker && !operation.migration->admitted) {
    const ClusterTime limit = operation.since + kAdmissionTimeout + vm_storage().timeout(state, vm);
    if (context.cluster_now() < limit) return context.wake_at(limit);
    blocker = notice::migration_abort_not_admitted(node_name(state, target));
  }
  LocalVmOperation& local = executor_.begin(context, id, operation);
  const bool this_daemon = operation.executor_incarnation == context.self().incarnation;
  if (!blocker && context.begin_once(operation.id) && this_daemon) {
    MigrationSettings settings = state.config.cluster.migration;
    settings.timeout = migration_timeout(state, vm);
    std::erase_if(watches_, [&](const auto& old) { return !executor_.has_begun(old.first); });
    const CopyWatch watch(context.now(), settings, start_timeout(state, vm));
    watches_[operation.id] = watch;
    context.wake_at(watch.deadline());
    context.emit(DispatchMigration{operation.id, id, target, migration_address(state, target),
                                   settings, tracks_changes(state, id), is_replicable(vm)});
    return;
  }
  // An earlier daemon may have begun the copy. RevokeAndQuery ends it before the query.
  local.result.reason = blocker;
  VmExecutor::revoke_and_query(context, operation.id, local);
}

void MigrationHandler::supervise_copy(StepContext& context, const VmState& vm) {
  const VmOperation& operation = *vm.operation;
  LocalVmOperation& local = executor_.at(operation.id);
  std::optional<Notice> reason =
      local.cancel_reason ? local.cancel_reason : copy_blocker(context, vm);
  const auto found = watches_.find(operation.id);
  const CopyWatch* watch = found == watches_.end() ? nullptr : &found->second;
  if (!reason && watch != nullptr) {
    if (const auto failure = watch->failure(context.now())) {
      reason = failure->reason;
      local.outpaced = failure->outpaced;
    } else {
      context.wake_at(watch->deadline());
    }
  }
  if (reason) cancel_copy(context, operation.id, local, *reason);
  if (watch == nullptr || watch->has_timeout() || local.phase != LocalPhase::executing) return;
  if (!reason) {
    if (context.state().feature_level >= kCopyProgressLevel) {
      extend_deadline(context, local.vm, operation);
    }
  } else if (context.cluster_now() > operation.deadline) {
    // Without a timeout, the hypervisor waits for libvirt's reply indefinitely.
    executor_.on(context,
                 VmOperationEnded{operation.id, local.vm, Outcome::unknown, DomainState::absent,
                                  "libvirt did not abort the migration in time"});
    context.wake_at(context.now());
  }
}

void MigrationHandler::admit(StepContext& context, const VmId& id, const VmOperation& operation) {
  if (operation.migration->admitted || view_blocker(context.state())) return;
  // A ResumeGuest from the VM's earlier run on this node must not reach the incoming copy.
  if (health_.is_resuming(id)) return;
  if (exiting_.contains(id)) return;  // libvirt still has the domain of that run
  const VmState& vm = context.state().vms.at(id);
  if (!vm_storage().progress(context.state(), vm, context.self().node).is_ready()) return;
  if (!executor_.has_begun(operation.id)) {
    executor_.begin(context, id, operation);
    const FirmwareFiles& firmware = vm.firmware.files;
    context.emit(AdmitMigration{operation.id, id, without_content(firmware)});
  }
  context.propose(AdmitVm{operation.id, id});
}

std::optional<Outcome> MigrationHandler::outcome_of(const LocalVmOperation& local,
                                                    DomainState found) const {
  const bool absent = found == DomainState::absent;
  if (local.kind == VmOpKind::migrate) {
    if (found == DomainState::paused_incoming) return std::nullopt;  // it is between the nodes
    const bool copied = absent && domains_.stop_cause(local.vm) == StopCause::migrated;
    return copied ? Outcome::done : Outcome::failed_without_effect;
  }
  if (local.kind == VmOpKind::migrate_finish) {
    if (absent) return Outcome::failed_without_effect;
    const bool paused = found == DomainState::paused || found == DomainState::paused_incoming;
    return paused ? std::nullopt : std::optional(Outcome::done);
  }
  return absent ? std::optional(Outcome::done) : std::nullopt;  // migrate_cleanup
}

bool MigrationHandler::retry(StepContext& context, const OpId& op, const LocalVmOperation& local) {
  const VmOperation* open = find_open_operation(context.state(), local.vm, op);
  if (local.kind == VmOpKind::migrate || open == nullptr || !context.may_execute()) return false;
  resume_or_destroy_copy(context, local.vm, *open, local.kind);
  return true;
}

}  // namespace clusterd
