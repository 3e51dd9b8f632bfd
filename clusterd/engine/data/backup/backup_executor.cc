#include "clusterd/engine/data/backup/backup_executor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/data/backup/job_request.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/restore/restore_job.h"
#include "clusterd/engine/data/test_copies/test_memory.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/model/data/capture_plan.h"
#include "clusterd/notices/restore.h"

namespace clusterd {
namespace {

constexpr Duration kUseRecordWait{10000};

// Returns the job if the log assigns it to this boot, and otherwise nullptr.
const BackupJob* own_job(const StepContext& context, const OpId& id) {
  const auto& jobs = context.state().backups.jobs;
  const auto job = jobs.find(id);
  if (job == jobs.end() || !job->second.run) return nullptr;
  return job->second.run->executor == context.self_boot() ? &job->second : nullptr;
}

// Returns why a job of this node must not begin or continue.
std::optional<BackupError> reason_to_end(const StepContext& context, const BackupJob& job) {
  if (job.run->cancelled) return job.run->cancelled;
  // The executor of a restore is a holder of the VM, so no other node writes its disks (D6).
  if (job.writes_disks()) return std::nullopt;
  // The other nodes give the slots of a lost node to other jobs.
  if (!context.quorate() || context.lease_expired()) return BackupError::interrupted;
  if (context.stopping()) return BackupError::preempted;
  if (job.task.kind == BackupJobKind::test && copies_must_yield(context)) {
    return BackupError::preempted;
  }
  return std::nullopt;
}

// The intent does not raise the durable floor, for which starts and stops would have to wait (D7).
bool is_durable(const StepContext& context, const OpId& intent) {
  return context.may_execute() && !view_blocker(context.state()) && context.may_begin(intent) &&
         context.durable_everywhere(intent.index);
}

}  // namespace

void BackupExecutor::on(StepContext&, const BackupJobProgressed& event) {
  const auto job = jobs_.find(event.job);
  if (job != jobs_.end()) job->second.progress = event.progress;
}

void BackupExecutor::on(StepContext&, const DisksRead& event) {
  const auto job = jobs_.find(event.job);
  if (job != jobs_.end()) job->second.disks_read = true;
}

void BackupExecutor::on(StepContext& context, const BackupJobEnded& event) {
  const auto job = jobs_.find(event.job);
  if (job == jobs_.end()) return;
  LocalJob& local = job->second;
  if (event.result.error == BackupError::disk_unrecorded) {
    // The backup has ended before its freeze, and has left the freeze intent open. The record of
    // the disk follows within seconds, so the job is repeated (V10).
    const BackupJob* logged = own_job(context, event.job);
    if (logged != nullptr && !local.cancelled && !reason_to_end(context, *logged) &&
        context.now() < local.since + kStuckJobTimeout) {
      context.emit(job_request(context.state(), event.job));
      return;
    }
    if (local.freezes) thawer_.on_job_skipped(*local.task.vm, event.job);
  }
  local.running = false;
  local.end = EndBackupJob{event.job, event.result};
  if (event.result.error && local.cancelled) local.end->result.error = local.cancelled;
}

void BackupExecutor::reconcile(StepContext& context, bool fenced, const VmTest& is_unmarked) {
  const ClusterState& state = context.state();
  if (!cleanup_since_ && (!state.config.repositories.empty() || !state.backups.jobs.empty())) {
    cleanup_since_ = context.now();
    context.emit(CleanUpBackups{});
  }
  for (const auto& [id, job] : state.backups.jobs) {
    if (fenced || !context.synced() || jobs_.contains(id) || !own_job(context, id)) continue;
    const ClusterTime limit = job.run->since + kUseRecordWait;
    if (job.writes_disks() && !is_snapshot_job(job.task.kind) && is_unmarked &&
        context.cluster_now() < limit && is_unmarked(*job.task.vm)) {
      context.wake_at(limit);
    } else if (job.writes_disks()) {
      try_begin_writer(context, id, job);
    } else {
      try_begin(context, id, job);
    }
  }
  for (auto& [id, local] : jobs_) {
    if (local.running) supervise(context, id, local, fenced);
  }
  // The evidence goes first, so that the next backup finds no intent.
  thawer_.reconcile(context, [&](const VmId& vm) { return may_freeze(context, vm); });
  if (!context.follows_log()) return;
  if (!fenced && context.may_act()) remove_unused_bitmaps(context);
  for (auto next = jobs_.begin(); next != jobs_.end();) {
    const auto job = next++;
    if (own_job(context, job->first) == nullptr) {
      if (!job->second.running) jobs_.erase(job);
    } else if (job->second.end) {
      context.propose(*job->second.end);
    }
  }
}

// The image of a stopped VM is not written, because any node may start it. The log has no result,
// so the request is repeated for each run, which also retries a failure.
void BackupExecutor::remove_unused_bitmaps(StepContext& context) {
  const ClusterState& state = context.state();
  if (std::exchange(removed_at_, state.position) == state.position) return;
  std::set<RemoveBitmaps> unused;
  for (const auto& [id, vm] : state.vms.in(VmSet::untracked)) {
    const auto held = vm.holders.find(context.self_boot());
    const bool runs = held != vm.holders.end() && held->second.state == DomainState::running;
    if (!runs || vm.operation || vm.disks.restore) continue;
    if (!state.backups.vms.contains(id)) unused.insert(RemoveBitmaps{id, kBackupBitmapPrefix});
    if (plan_of(state, id) == nullptr) unused.insert(RemoveBitmaps{id, kReplicationBitmapPrefix});
  }
  for (const RemoveBitmaps& request : unused) {
    if (!removed_.contains(request)) context.emit(RemoveBitmaps(request));
  }
  removed_ = std::move(unused);
}

void BackupExecutor::try_begin(StepContext& context, const OpId& id, const BackupJob& job) {
  if (const auto reason = reason_to_end(context, job)) return decline(context, id, job, *reason);
  const bool thawing = job.run->active && thawer_.is_thawing(*job.task.vm) &&
                       job_request(context.state(), id).quiesce != Quiesce::never;
  if (!cleaned_up_ || has_predecessor(job.task) || thawing) {
    const ClusterTime limit = job.run->since + kStuckJobTimeout;
    if (context.cluster_now() < limit) return context.wake_at(limit);
    return decline(context, id, job, BackupError::timed_out);
  }
  // The freeze intent must survive every crash before the guest is frozen (D3).
  if (!is_durable(context, job.run->intent)) return;
  if (!context.begin_once(job.run->intent)) {
    return decline(context, id, job, BackupError::interrupted);
  }
  run(context, job, job_request(context.state(), id));
}

// Only the cleanup proves that the mover of an earlier daemon no longer writes the disks (D6).
void BackupExecutor::try_begin_writer(StepContext& context, const OpId& id, const BackupJob& job) {
  if (!cleaned_up_ || has_predecessor(job.task)) return;
  if (job.run->incarnation != context.self().incarnation || context.stopping() ||
      context.must_decline_operations()) {
    return decline(context, id, job, BackupError::interrupted);
  }
  if (job.run->cancelled) return decline(context, id, job, *job.run->cancelled);
  if (!is_durable(context, job.run->intent)) return;
  const VmState& vm = context.state().vms.at(*job.task.vm);
  if (is_snapshot_job(job.task.kind)) {
    // Another holder is a guest that was started by hand.
    if (vm.holders.size() != 1 || vm.hold || !context.begin_once(job.run->intent)) {
      return decline(context, id, job, BackupError::preempted);
    }
    return run(context, job, job_request(context.state(), id));
  }
  RestoreDispatch dispatch = restore_dispatch(context.state(), *job.task.vm);
  if (std::holds_alternative<std::monostate>(dispatch)) return;
  if (auto* reason = std::get_if<Notice>(&dispatch)) {
    return decline(context, id, job, BackupError::other, std::move(*reason));
  }
  // The storage follows the holder, which this node has become with the restore (M5, R35).
  auto [pending, limit, failure] = vm_storage().progress(context.state(), vm, context.self().node);
  if (failure) {
    return decline(context, id, job, BackupError::other,
                   notice::restore_resource_failed(failure->resource, failure->problem));
  }
  if (pending) {
    if (!limit) return;
    const ClusterTime end = job.run->since + *limit;
    if (context.cluster_now() < end) return context.wake_at(end);
    return decline(context, id, job, BackupError::other, std::move(*pending));
  }
  if (!context.begin_once(job.run->intent)) {
    return decline(context, id, job, BackupError::interrupted);
  }
  RunBackupJob request = job_request(context.state(), id);
  request.restore = std::get<RestoreTask>(std::move(dispatch));
  run(context, job, std::move(request));
}

void BackupExecutor::run(StepContext& context, const BackupJob& job, RunBackupJob request) {
  LocalJob& local = jobs_[request.job] = LocalJob{job.task, context.now(), true};
  local.writes = job.writes_disks();
  local.freezes = request.quiesce != Quiesce::never;
  if (local.freezes) thawer_.on_job_begun(*job.task.vm, request.job);
  context.emit(std::move(request));
}

void BackupExecutor::decline(StepContext& context, const OpId& id, const BackupJob& job,
                             BackupError error, std::optional<Notice> reason) {
  const bool never_begun =
      job.run->incarnation == context.self().incarnation && context.begin_once(job.run->intent);
  LocalJob& local = jobs_[id] = LocalJob{job.task, context.now()};
  local.end = EndBackupJob{id, {error}, std::move(reason)};
  local.end->result.untouched = never_begun;
  if (!never_begun || !job.run->active) return;
  const auto& intents = context.state().backups.freezes;
  const auto intent = intents.find(*job.task.vm);
  if (intent != intents.end() && intent->second.job == id)
    thawer_.on_job_skipped(intent->first, id);
}

void BackupExecutor::supervise(StepContext& context, const OpId& id, LocalJob& local, bool fenced) {
  const BackupJob* job = own_job(context, id);
  if (!local.cancelled) {
    local.cancelled =
        job == nullptr || fenced ? BackupError::interrupted : reason_to_end(context, *job);
    if (!local.cancelled && !local.writes) {
      const Instant limit = local.since + job_timeout(context.state(), local.task);
      if (context.now() >= limit) local.cancelled = BackupError::timed_out;
      context.wake_at(limit);
    }
    local.cancelled_at = context.now();
    if (local.cancelled) context.emit(CancelBackupJob{id});
  }
  if (local.cancelled) {
    // A mover that is blocked on a dead mount cannot be killed.
    if (local.writes || local.end) return;
    const Instant limit = local.cancelled_at + kStuckJobTimeout;
    if (context.now() < limit) return context.wake_at(limit);
    local.end = EndBackupJob{id, {BackupError::timed_out}};
    return;
  }
  if (!context.may_act()) return;
  // Once every member has applied the permission, no start can have preceded it (D2).
  if (job->run->may_seal && !local.sealing && context.stable(job->run->seal_index)) {
    local.sealing = true;
    context.emit(SealPoint{id});
  }
  if (local.disks_read && !job->run->may_seal && has_stayed_stopped(context.state(), *job)) {
    context.propose(ReportBackupJob{id, local.progress, true});
  } else if (local.progress != job->run->progress) {
    // Each report is a log entry, so a long job reports less often.
    const Duration interval(context.now() - local.since < Duration(60000) ? 2000 : 10000);
    if (context.now() >= local.next_report) {
      context.propose(ReportBackupJob{id, local.progress});
      local.next_report = context.now() + interval;
    }
    context.wake_at(local.next_report);
  }
}

bool BackupExecutor::has_predecessor(const BackupTask& task) const {
  const auto uses_disks = [](const BackupTask& one) {
    return one.kind == BackupJobKind::backup || one.kind == BackupJobKind::restore ||
           is_snapshot_job(one.kind);
  };
  return std::any_of(jobs_.begin(), jobs_.end(), [&](const auto& entry) {
    const BackupTask& other = entry.second.task;
    if (!entry.second.running || other.vm != task.vm) return false;
    if (uses_disks(other) && uses_disks(task)) return true;
    return other.kind == task.kind && other.repository == task.repository;
  });
}

bool BackupExecutor::may_freeze(const StepContext& context, const VmId& vm) const {
  const OpId& id = context.state().backups.freezes.at(vm).job;
  const BackupJob* job = own_job(context, id);
  if (job != nullptr && job->run->incarnation == context.self().incarnation &&
      !jobs_.contains(id)) {
    return true;
  }
  return std::any_of(jobs_.begin(), jobs_.end(), [&](const auto& entry) {
    const LocalJob& local = entry.second;
    return local.running && local.freezes && local.task.vm == vm;
  });
}

bool BackupExecutor::is_releasing() const {
  return !thawer_.is_idle() || std::any_of(jobs_.begin(), jobs_.end(), [](const auto& entry) {
    return entry.second.running && entry.second.cancelled;
  });
}

bool BackupExecutor::delays(StepContext& context, const VmId& vm, VmOpKind kind) const {
  const auto waits = [&](Instant since) {
    const Instant limit = since + kCaptureReleaseTimeout;
    if (context.now() < limit) context.wake_at(limit);
    return context.now() < limit;
  };
  // libvirt refuses a migration while the capture of an earlier daemon is open.
  if (kind == VmOpKind::migrate && cleanup_since_ && !cleaned_up_ && waits(*cleanup_since_)) {
    return true;
  }
  return std::any_of(jobs_.begin(), jobs_.end(), [&](const auto& entry) {
    const LocalJob& local = entry.second;
    const bool captures =
        local.task.kind == BackupJobKind::backup || is_snapshot_job(local.task.kind);
    return local.running && local.cancelled && captures && local.task.vm == vm &&
           waits(local.cancelled_at);
  });
}

}  // namespace clusterd
