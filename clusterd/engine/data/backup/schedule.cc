#include "clusterd/engine/data/backup/schedule.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/data/backup/auto_tests.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/engine/kernel/plan_queries.h"

namespace clusterd {
namespace {

// `first` is the due time of a series without a success.
std::optional<ScheduledJob> periodic_job(BackupTask task, const BackupSeries& series,
                                         ClusterTime first, Duration interval,
                                         const std::optional<TimeWindow>& window) {
  if (interval == Duration(0)) return std::nullopt;
  ClusterTime due = first;
  if (series.success) {
    const ClusterTime last =
        task.kind == BackupJobKind::backup ? series.success->started : series.success->ended;
    // Counted from the job itself, a daily job would begin a little later each day, until it missed
    // a whole window.
    const bool daily = window && interval >= TimeWindow::kDay;
    due = daily ? window->after_last_opening(last, interval) : last + interval;
  }
  // A job that was declared only now must not overtake those that have been waiting.
  due = std::max(due, series.scheduled_since.value_or(due));
  return ScheduledJob{std::move(task), std::max(due, series.retry_at), interval, window};
}

// Makes a scheduled job due at `due` at the latest, unless it has to wait after a failure.
void bring_forward(std::optional<ScheduledJob>& job, const BackupSeries& series, ClusterTime due) {
  if (job) job->due = std::max(std::min(job->due, due), series.retry_at);
}

std::optional<ScheduledJob> next_vm_job(const ClusterState& state, BackupJobKind kind,
                                        const VmId& vm, const BackupPolicy& policy,
                                        const VmBackups& record) {
  BackupTask task{kind, vm, policy.repository};
  if (kind == BackupJobKind::backup) {
    if (is_away(state, vm)) return std::nullopt;
    auto job = periodic_job(std::move(task), record.backup, record.since, policy.every,
                            window_of(state, policy.window));
    if (record.points && !record.points->missing.empty()) {
      bring_forward(job, record.backup, record.points->verified);
    }
    return job;
  }
  const auto& newest = record.backup.success;
  if (!newest) return std::nullopt;
  if (kind == BackupJobKind::test) {
    if (const auto due = auto_test_due(state, vm, policy)) {
      task.automatic = true;
      return ScheduledJob{std::move(task), std::max(*due, record.test.retry_at),
                          policy.auto_test_every, window_of(state, policy.window)};
    }
    return periodic_job(std::move(task), record.test, record.since, policy.test_every,
                        window_of(state, policy.window));
  }
  // A drill deletes its point at once, and a copy of it would stay for good.
  if (task.vm && is_canary(state, *task.vm)) return std::nullopt;
  task.copy_to = copy_target(state.config, policy);
  const auto& copied = record.copy.success;
  if (kind != BackupJobKind::copy || task.copy_to.empty() ||
      (copied && copied->task.point == newest->task.point)) {
    return std::nullopt;
  }
  // A new point must not move a waiting copy to the end of the queue.
  const ClusterTime due =
      copied ? copied->ended : record.copy.scheduled_since.value_or(record.since);
  return ScheduledJob{std::move(task), std::max(due, record.copy.retry_at), Duration(0), {}};
}

std::optional<ScheduledJob> next_repository_job(const ClusterState& state, BackupJobKind kind,
                                                const std::string& name) {
  const auto record = state.backups.repositories.find(name);
  if (record == state.backups.repositories.end() || !record->second.used_since) return std::nullopt;
  const Repository& repository = state.config.repositories.at(name);
  if (kind == BackupJobKind::scan) {
    const RepositoryState& known = record->second;
    auto job = periodic_job({kind, std::nullopt, name}, known.scan, *known.used_since,
                            repository.scan_every, std::nullopt);
    if (known.removed > 0) bring_forward(job, known.scan, known.removed_at);
    return job;
  }
  const bool prunes = kind == BackupJobKind::prune;
  if (!prunes && kind != BackupJobKind::check) return std::nullopt;
  const Duration interval = prunes ? repository.prune_interval() : repository.check_every;
  return periodic_job(
      {kind, std::nullopt, name}, prunes ? record->second.prune : record->second.check,
      *record->second.used_since + interval, interval, window_of(state, repository.window));
}

}  // namespace

std::optional<TimeWindow> window_of(const ClusterState& state, const std::string& text) {
  if (text.empty()) return std::nullopt;
  return TimeWindow::parse(text, state.config.cluster.utc_offsets, calendar_offset(state));
}

ClusterTime ScheduledJob::earliest(ClusterTime now) const {
  return window ? window->next_open(std::max(due, now)) : std::max(due, now);
}

std::optional<ScheduledJob> next_job(const ClusterState& state, const BackupTask& task) {
  if (!task.vm) return next_repository_job(state, task.kind, task.repository);
  const auto record = state.backups.vms.find(*task.vm);
  const BackupPolicy* policy = backup_policy(state, *task.vm);
  if (record == state.backups.vms.end() || policy == nullptr) return std::nullopt;
  return next_vm_job(state, task.kind, *task.vm, *policy, record->second);
}

std::vector<ScheduledJob> scheduled_jobs(const ClusterState& state) {
  using enum BackupJobKind;
  std::vector<ScheduledJob> jobs;
  const auto add = [&](std::optional<ScheduledJob> job) {
    if (job) jobs.push_back(std::move(*job));
  };
  for (const auto& [vm, record] : state.backups.vms) {
    const BackupPolicy* policy = backup_policy(state, vm);
    if (policy == nullptr) continue;
    for (const BackupJobKind kind : {backup, copy, test}) {
      add(next_vm_job(state, kind, vm, *policy, record));
    }
  }
  for (const auto& [name, record] : state.backups.repositories) {
    for (const BackupJobKind kind : {scan, prune, check})
      add(next_repository_job(state, kind, name));
  }
  return jobs;
}

std::optional<ClusterTime> next_backup(const ClusterState& state, const VmId& vm) {
  const auto job = next_job(state, {BackupJobKind::backup, vm});
  return job ? std::optional(job->earliest(state.time)) : std::nullopt;
}

Duration retry_delay(const ClusterState& state, const BackupTask& task, BackupError error,
                     std::uint32_t failures) {
  using namespace std::chrono_literals;
  const bool is_urgent = task.kind == BackupJobKind::backup || task.kind == BackupJobKind::copy ||
                         task.kind == BackupJobKind::scan;
  Duration limit = is_urgent ? 1h : 24h;
  if (const auto job = next_job(state, task); job && job->interval != Duration(0)) {
    limit = std::min(limit, job->interval);
  }
  // A VM that is at the other site has no next backup, but it may return at any time.
  const bool is_backup = task.kind == BackupJobKind::backup && task.vm;
  const BackupPolicy* policy = is_backup ? backup_policy(state, *task.vm) : nullptr;
  if (policy != nullptr && policy->every != Duration(0)) limit = std::min(limit, policy->every);
  // An operator who cancels a job does not want it to begin again at once.
  if (error == BackupError::cancelled) return limit;
  if (error == BackupError::preempted) return std::min<Duration>(limit, 10s);
  return backoff(is_urgent ? 30s : 300s, limit, failures);
}

}  // namespace clusterd
