#include "clusterd/engine/admin/status/backup_status.h"

#include <algorithm>
#include <map>
#include <set>

#include "clusterd/engine/admin/status/repository_status.h"
#include "clusterd/engine/data/backup/auto_tests.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/backup/schedule.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/node_name.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/config/time_window.h"
#include "clusterd/model/data/freeze_limits.h"
#include "clusterd/notices/backup_comparison.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/repositories.h"

namespace clusterd {
namespace {

// A job that has stored nothing yet may still be waiting for a slow guest.
Duration longest_freeze(const ClusterState& state, const FreezeIntent& intent) {
  const auto job = state.backups.jobs.find(intent.job);
  if (job == state.backups.jobs.end() || !job->second.run) return kFreezeAlarmAfter;
  const BackupRun& run = *job->second.run;
  const Member* member = member_of(state, run.executor.node);
  const bool waits =
      member != nullptr && member->incarnation == run.incarnation && run.progress.done == 0;
  return waits ? kGuestFreezeTimeout + kGuestThawTimeout : kFreezeAlarmAfter;
}

constexpr Duration kMinBackupGrace = std::chrono::minutes(2);
constexpr Duration kMaxBackupGrace = std::chrono::hours(24);
constexpr Duration kUnreadLimit = std::chrono::hours(720);

using JobWindow = std::optional<TimeWindow>;

ClusterTime next_in_window(const JobWindow& window, ClusterTime at) {
  return window ? window->next_open(at) : at;
}

// Returns how long a due job may wait for a slot and run before it counts as overdue.
Duration backup_grace(Duration allowance, const BackupSeries& series) {
  const auto& last = series.success;
  return std::clamp(allowance, kMinBackupGrace, kMaxBackupGrace) +
         (last ? last->ended - last->started : Duration(0));
}

// Returns the deadline of a job that repeats `every` interval, counted from `since` at first.
std::optional<ClusterTime> repeat_deadline(const BackupSeries& series, ClusterTime since,
                                           Duration every, const JobWindow& window) {
  if (every == Duration(0)) return std::nullopt;
  const ClusterTime due = (series.success ? series.success->started : since) + every;
  return next_in_window(window, due) + backup_grace(every / 2, series);
}

// The first backup is due at once. It reads everything, so it gets a whole interval.
std::optional<ClusterTime> backup_deadline(const VmBackups& record, const BackupPolicy& policy,
                                           const JobWindow& window) {
  if (record.backup.success || policy.every == Duration(0)) {
    return repeat_deadline(record.backup, record.since, policy.every, window);
  }
  return next_in_window(window, record.since) + backup_grace(policy.every, record.backup);
}

// Returns nullopt if the newest point has been copied. New points do not extend the deadline, or
// frequent backups would hide a copy that never runs.
std::optional<ClusterTime> copy_deadline(const VmBackups& record, const BackupPolicy& policy,
                                         const JobWindow& window) {
  const auto& point = record.backup.success;
  const auto& copied = record.copy.success;
  if (!point || (copied && copied->task.point == point->task.point)) return std::nullopt;
  const auto next_point = repeat_deadline(record.copy, record.since, policy.every, window);
  if (!next_point) return point->ended + kMaxBackupGrace;
  return std::min(point->ended, *next_point) + backup_grace(policy.every, record.copy);
}

// Returns the time until which a newly scheduled job may take for its first success, if it is still
// expected. A restore point that is too old gets no such allowance.
std::optional<ClusterTime> first_run_deadline(const BackupSeries& series, BackupJobKind kind,
                                              Duration every, const JobWindow& window) {
  const auto& since = series.scheduled_since;
  if (!since) return std::nullopt;
  if (series.success && (kind == BackupJobKind::backup || series.success->ended >= *since)) {
    return std::nullopt;
  }
  return next_in_window(window, *since) + backup_grace(every, series);
}

std::optional<Notice> advice_for(const BackupJobReport& failed) {
  using enum BackupError;
  const auto error = failed.result->error;
  if (error == repository_unreachable) return notice::backup_advice_unreachable(failed.node);
  if (error == repository_full && failed.copy_to.empty()) {
    return notice::backup_advice_full(failed.repository);
  }
  if (error == repository_damaged) return notice::backup_advice_damaged(failed.repository);
  if (error == repository_missing) return notice::backup_advice_mount(failed.node);
  if (error == wrong_password || error == secret_unreadable) {
    return notice::backup_advice_secret(failed.node);
  }
  if (error == freeze_failed) return notice::backup_advice_freeze();
  if (error == scratch_full) return notice::backup_advice_scratch(failed.node);
  return std::nullopt;
}

const std::string& written_repository(const BackupTask& task) {
  return task.copy_to.empty() ? task.repository : task.copy_to;
}

class BackupReporter {
 public:
  BackupReporter(const ClusterState& state, bool synced, ClusterTime now)
      : state_(state), synced_(synced), now_(now), plan_(plan_backups(state, now)) {
    for (const auto& [task, reason] : plan_.delayed) {
      delays_.emplace(std::pair(task.kind, subject_of(state, task)), reason);
    }
  }

  [[nodiscard]] BackupJobReport job(OpId id, const BackupJob& open) const {
    BackupJobReport report = describe(id, open.task);
    if (!open.run) {
      report.since = open.created;
      if (plan_.waiting.contains(id)) report.reason = plan_.waiting.at(id);
      return report;
    }
    report.state = open.run->cancelled ? BackupJobStatus::cancelling : BackupJobStatus::running;
    report.node = node_name(state_, open.run->executor.node);
    report.since = open.run->since;
    report.progress = open.run->progress;
    return report;
  }

  [[nodiscard]] BackupJobReport job(const BackupOutcome& outcome) const {
    BackupJobReport report = describe(outcome.job, outcome.task);
    const BackupResult& result = outcome.result;
    if (outcome.node) report.node = node_name(state_, *outcome.node);
    report.since = outcome.started;
    report.ended = outcome.ended;
    report.result = result;
    const auto skipped = [](const TestedCheck& one) { return one.outcome == TestOutcome::not_run; };
    using enum BackupJobStatus;
    if (result.error) {
      report.state = is_job_failure(result) ? failed : cancelled;
    } else {
      report.state = std::ranges::any_of(result.checks, skipped) ? incomplete : succeeded;
    }
    if (report.state != succeeded) report.reason = describe_outcome(state_, outcome).front();
    return report;
  }

  [[nodiscard]] VmBackupReport vm(const std::string& name, const VmDeclaration& declaration) const {
    const VmId& id = declaration.domain.uuid;
    VmBackupReport report{.name = name};
    const auto freeze = state_.backups.freezes.find(id);
    if (freeze != state_.backups.freezes.end() &&
        now_ - freeze->second.since > longest_freeze(state_, freeze->second)) {
      report.frozen_since = freeze->second.since;
    }
    const auto found = state_.backups.vms.find(id);
    const VmBackups none{.since = now_};
    const VmBackups& record = found == state_.backups.vms.end() ? none : found->second;
    report.totals = record.totals;
    const BackupPolicy* policy = backup_policy(state_.config, declaration);
    const bool away = is_away(state_, id);
    if (policy == nullptr) {
      if (!away && effective_value(state_.config, declaration, &VmPolicy::backup) == nullptr) {
        report.backup.state = BackupStatus::no_policy;
      }
      return report;
    }
    report.repository = policy->repository;
    report.copy_to = copy_target(state_.config, *policy);
    report.next = next_backup(state_, id);
    const JobWindow window = window_of(state_, policy->window);
    const auto expect = [&](BackupJobKind kind, Duration every, std::optional<ClusterTime> by) {
      const BackupTask task{kind, id, policy->repository};
      const Duration pace =
          kind == BackupJobKind::copy && policy->every != Duration(0) ? policy->every : every;
      const BackupSeries& past = kind == BackupJobKind::backup ? record.backup
                                 : kind == BackupJobKind::test ? record.test
                                                               : record.copy;
      return Expectation{task,  name, record.since,
                         every, by,   first_run_deadline(past, kind, pace, window)};
    };
    Expectation backup =
        expect(BackupJobKind::backup, policy->every, backup_deadline(record, *policy, window));
    if (record.arrived) {
      // No backup was possible while the VM was at the other site.
      const auto& last = record.backup.success;
      const ClusterTime first =
          next_in_window(window, *record.arrived) + backup_grace(policy->every, record.backup);
      if (!last || last->started < *record.arrived) {
        backup.first_run_by = std::max(backup.first_run_by.value_or(first), first);
      }
    }
    if (away) {
      report.backup.reason = plan_blocker(state_, id);
      if (record.backup.success) report.backup.success = job(*record.backup.success);
    } else {
      report.backup = series(record.backup, backup);
    }
    if (!report.backup.reason && policy->every != Duration(0) && state_.vms.contains(id)) {
      report.backup.reason = stopped_vm_problem(state_, state_.vms.at(id));
    }
    if (record.points) report.points = {record.points->count.all, record.points->verified};
    if (!away) apply_scan(name, policy->repository, record.points, report.backup);
    // Without a restore point there is nothing to test, and the backup has its own alarm.
    const auto test_by = record.backup.success ? repeat_deadline(record.test, record.since,
                                                                 policy->test_every, window)
                                               : std::nullopt;
    Expectation test = expect(BackupJobKind::test, policy->test_every, test_by);
    if (const auto due = auto_test_due(state_, id, *policy)) {
      // Every other job goes first, so the allowance is not limited to a day.
      test.every = policy->auto_test_every;
      test.since = *record.auto_tests_since;
      test.deadline = next_in_window(window, *due) + std::max(test.every / 2, kMinBackupGrace);
    } else if (!away && policy->every != Duration(0) && test.every == Duration(0)) {
      test.every = auto_test_interval(state_, *policy);  // from the first point on
    }
    report.test = series(record.test, test);
    if (!away) apply_tests(record, *policy, report);
    if (report.copy_to.empty()) return report;
    Expectation copy =
        expect(BackupJobKind::copy, kMaxBackupGrace, copy_deadline(record, *policy, window));
    copy.task.copy_to = report.copy_to;
    report.copy = series(record.copy, copy);
    if (copy.deadline && report.copy.state == BackupStatus::ok) {
      report.copy.state = BackupStatus::pending;
    }
    if (record.copies) report.copies = {record.copies->count.all, record.copies->verified};
    if (!away) apply_scan(name, report.copy_to, record.copies, report.copy);
    return report;
  }

  [[nodiscard]] RepositoryReport repository(const std::string& name,
                                            const Repository& declaration) const {
    const auto found = state_.backups.repositories.find(name);
    const RepositoryState none;
    const RepositoryState& record =
        found == state_.backups.repositories.end() ? none : found->second;
    const auto upkeep = [&](BackupJobKind kind, const BackupSeries& past, Duration every) {
      const JobWindow window =
          kind == BackupJobKind::scan ? std::nullopt : window_of(state_, declaration.window);
      const ClusterTime since = record.used_since.value_or(now_);
      const auto by =
          record.used_since ? repeat_deadline(past, since, every, window) : std::nullopt;
      return series(past, {{kind, std::nullopt, name},
                           name,
                           since,
                           every,
                           by,
                           first_run_deadline(past, kind, every, window)});
    };
    // No later prune could end the alarm about one that failed before the declaration changed.
    const BackupSeries& prunes = declaration.append_only ? none.prune : record.prune;
    RepositoryReport report{name,
                            upkeep(BackupJobKind::prune, prunes, declaration.prune_interval()),
                            upkeep(BackupJobKind::check, record.check, declaration.check_every),
                            upkeep(BackupJobKind::scan, record.scan, declaration.scan_every)};
    report_repository_condition(state_, record, report);
    return report;
  }

 private:
  struct Expectation {
    BackupTask task;
    std::string subject;
    ClusterTime since;  // from when a success is expected
    Duration every;     // 0: the job is not scheduled
    std::optional<ClusterTime> deadline;
    std::optional<ClusterTime> first_run_by;  // extends the deadline of a newly scheduled job
  };

  // Lowers the state of a VM's backup or copy to what the scans of its repository support (J2).
  void apply_scan(const std::string& vm, const std::string& repository,
                  const std::optional<KnownPoints>& known, BackupSeriesReport& report) const {
    const auto record = state_.backups.repositories.find(repository);
    if (known && !known->missing.empty()) {
      report.state = BackupStatus::lost;
      report.reason = notice::alarm_point_missing(vm, repository, known->missing, report.reason);
    } else if (report.state == BackupStatus::ok && record != state_.backups.repositories.end()) {
      const Duration every = state_.config.repositories.at(repository).scan_every;
      const Duration age =
          now_ - std::max(*report.success->ended, known ? known->verified : ClusterTime{});
      // The next scan is due one interval after the end of the last one, and takes as long again.
      const BackupSeries& scans = record->second.scan;
      const Duration took =
          scans.success ? scans.success->ended - scans.success->started : Duration(0);
      if (every != Duration(0) && age > took + every + backup_grace(every / 2, scans)) {
        report.state = BackupStatus::unknown;
        report.reason = notice::backup_point_unverified(vm, repository, age);
      }
    }
  }

  // Lowers the state of a VM's backup to what the reads of its data support.
  void apply_tests(const VmBackups& record, const BackupPolicy& policy,
                   VmBackupReport& report) const {
    BackupSeriesReport& backup = report.backup;
    const auto& point = record.backup.success;
    if (!point || state_.feature_level < kAutoTestLevel) return;
    if (record.damaged && backup.state != BackupStatus::lost) {
      backup.state = BackupStatus::lost;
      backup.reason = notice::alarm_point_damaged(report.name, policy.repository);
    }
    if (backup.state != BackupStatus::ok) return;
    const auto& tested = record.test.success;
    const ClusterTime since =
        tested
            ? tested->ended
            : record.auto_tests_since.value_or(record.test.scheduled_since.value_or(point->ended));
    std::optional<ClusterTime> limit = report.test.deadline;
    if (!limit && !point->result.read_back) limit = point->ended + kUnreadLimit;
    // A frequent test that is late has its own alarm, and casts no doubt on the points yet.
    if (limit && !record.auto_tests_since) limit = std::max(*limit, since + kUnreadLimit);
    if (!limit || now_ <= *limit) return;
    backup.state = BackupStatus::unknown;
    backup.reason = notice::backup_unread(report.name, now_ - since);
  }

  [[nodiscard]] BackupJobReport describe(OpId id, const BackupTask& task) const {
    BackupJobReport report{id.str(), task.kind, "", task.repository, task.copy_to};
    report.automatic = task.automatic;
    if (task.vm) {
      const auto known = state_.vms.find(*task.vm);
      report.vm = known == state_.vms.end() ? task.vm->str() : known->second.name;
    }
    return report;
  }

  [[nodiscard]] Notice cause_of_delay(const BackupTask& task) const {
    for (const auto& [id, open] : state_.backups.jobs) {
      if (!open.run || open.task.kind != task.kind || open.task.vm != task.vm) continue;
      if (open.task.repository != task.repository) continue;
      return notice::backup_still_running(id.str(), node_name(state_, open.run->executor.node),
                                          now_ - open.run->since);
    }
    if (task.kind == BackupJobKind::backup && state_.vms.contains(*task.vm)) {
      const auto problem = stopped_vm_problem(state_, state_.vms.at(*task.vm));
      if (problem) return notice::backup_not_started(*problem);
    }
    const auto delay = delays_.find({task.kind, subject_of(state_, task)});
    if (delay != delays_.end()) return notice::backup_not_started(delay->second);
    return notice::backup_not_started(shutdown_notice(state_));
  }

  [[nodiscard]] Notice overdue_reason(const BackupSeries& past, const Expectation& expected,
                                      const std::optional<Notice>& failure) const {
    const Duration age = now_ - (past.success ? past.success->started : expected.since);
    const Notice cause = failure ? *failure : cause_of_delay(expected.task);
    if (expected.task.kind != BackupJobKind::backup) {
      const BackupTask& task = expected.task;
      return notice::backup_job_overdue(yaml_value(task.kind), task.vm ? expected.subject : "",
                                        written_repository(task), age, cause);
    }
    if (!past.success) return notice::backup_never_succeeded(expected.subject, age, cause);
    return notice::backup_overdue(expected.subject, age, expected.every, cause);
  }

  [[nodiscard]] BackupSeriesReport series(const BackupSeries& past,
                                          const Expectation& expected) const {
    BackupSeriesReport report{.deadline = expected.deadline, .failures = past.failures};
    if (report.deadline) report.deadline = std::max(report.deadline, expected.first_run_by);
    if (past.success) report.success = job(*past.success);
    if (past.failure) {
      report.failure = job(*past.failure);
      const auto repeated = past.failures > 1 ? std::optional(past.failures) : std::nullopt;
      const BackupJobReport& failed = *report.failure;
      report.reason = notice::backup_failing(
          yaml_value(failed.kind), failed.vm, written_repository(expected.task),
          yaml_value(failed.result->error.value_or(BackupError::other)), failed.result->detail,
          repeated, advice_for(failed));
    }
    // A missing backup is worse than a failed attempt, but a failed test is worse than a late one.
    const bool late = report.deadline && now_ > *report.deadline;
    const bool has_failed = past.failure && !is_inconclusive(*past.failure);
    if (late && (!has_failed || expected.task.kind == BackupJobKind::backup)) {
      report.state = BackupStatus::overdue;
      report.reason = overdue_reason(past, expected, report.reason);
    } else if (has_failed) {
      report.state = BackupStatus::failing;
    } else if (report.success && report.success->state == BackupJobStatus::incomplete) {
      report.state = BackupStatus::incomplete;
      report.reason = report.success->reason;
    } else if (past.success && !missing_targets(past.success->result.disks).empty()) {
      report.state = BackupStatus::incomplete;
      report.reason = notice::alarm_backup_incomplete(
          yaml_value(expected.task.kind), expected.subject, expected.task.repository,
          yaml_value(report.state), missing_targets(past.success->result.disks));
    } else if (expected.every == Duration(0)) {
      report.state = BackupStatus::off;
    } else if (!synced_) {
      report.state = BackupStatus::unknown;
    } else {
      const bool stale = expected.deadline && now_ > *expected.deadline;
      report.state = past.success && !stale ? BackupStatus::ok : BackupStatus::pending;
    }
    return report;
  }

  const ClusterState& state_;
  const bool synced_;
  const ClusterTime now_;
  const BackupPlan plan_;
  std::map<std::pair<BackupJobKind, std::string>, Notice> delays_;  // by kind and subject
};

// Returns whether the job has failed only because it ran before `backup init`. It is repeated.
bool has_repository_appeared(const BackupReport& backups, const BackupJobReport& failed) {
  if (failed.result->error != BackupError::repository_missing || !failed.copy_to.empty())
    return false;
  const auto repository =
      std::ranges::find(backups.repositories, failed.repository, &RepositoryReport::name);
  if (repository == backups.repositories.end()) return false;
  const auto node = std::ranges::find(repository->nodes, failed.node, &RepositoryNodeReport::name);
  return node != repository->nodes.end() && node->usable.value_or(false);
}

}  // namespace

BackupReport report_backups(const ClusterState& state, bool synced, ClusterTime now) {
  BackupReport report;
  if (state.config.repositories.empty() && state.backups.freezes.empty()) return report;
  const BackupReporter reporter(state, synced, now);
  report.vms.reserve(state.config.vms.size());
  for (const auto& [name, vm] : state.config.vms) report.vms.push_back(reporter.vm(name, vm));
  for (const auto& [name, repository] : state.config.repositories) {
    report.repositories.push_back(reporter.repository(name, repository));
  }
  for (const auto& [id, job] : state.backups.jobs) {
    if (!job.task.concerns_snapshot()) report.jobs.push_back(reporter.job(id, job));
  }
  for (const Task& task : state.tasks.ended) {
    if (task.job) report.finished.push_back(reporter.job(*task.job));
  }
  return report;
}

void report_backup_alarms(StatusReport& report) {
  std::set<std::string> damaged;
  const auto add = [&](const BackupSeriesReport& series) {
    const auto& failed = series.failure;
    if (failed && failed->result->error == BackupError::repository_damaged) {
      damaged.insert(failed->copy_to.empty() ? failed->repository : failed->copy_to);
    }
    const bool failing = series.state == BackupStatus::failing;
    if (failing && failed->kind == BackupJobKind::test) {
      report.alarms.push_back(notice::alarm_restore_test_failed(failed->vm, series.reason));
      return;
    }
    const bool lacks_disk = series.state <= BackupStatus::incomplete && series.success &&
                            !missing_targets(series.success->result->disks).empty();
    // A failover interrupts a job once, and the job is then repeated.
    const bool is_harmless =
        failing && ((series.failures <= 1 && failed->result->error == BackupError::interrupted) ||
                    (!series.success && series.deadline >= report.time &&
                     has_repository_appeared(report.backups, *failed)));
    if (lacks_disk || (series.state <= BackupStatus::failing && !is_harmless)) {
      report.alarms.push_back(*series.reason);
    }
  };
  const BackupReport& backups = report.backups;
  for (const VmBackupReport& vm : backups.vms) {
    if (const auto& newest = vm.backup.success; newest && newest->result->difference) {
      report.alarms.push_back(
          notice::alarm_backup_difference(vm.name, describe_difference(vm.name, *newest->result)));
    }
    if (!vm.frozen_since) continue;
    report.alarms.push_back(notice::backup_guest_frozen(vm.name, report.time - *vm.frozen_since));
  }
  for (const RepositoryReport& repository : backups.repositories) {
    report.alarms.insert(report.alarms.end(), repository.alarms.begin(), repository.alarms.end());
    add(repository.check);
    add(repository.scan);
  }
  for (const auto series :
       {&VmBackupReport::backup, &VmBackupReport::test, &VmBackupReport::copy}) {
    for (const VmBackupReport& vm : backups.vms) add(vm.*series);
  }
  for (const RepositoryReport& repository : backups.repositories) add(repository.prune);
  for (const std::string& name : damaged) {
    const Notice alarm = notice::alarm_repository_damaged(name);
    if (std::ranges::count(report.alarms, alarm) == 0) report.alarms.push_back(alarm);
  }
}

void report_backup_coverage(StatusReport& report) {
  std::set<std::string_view> backed_up;
  for (const VmBackupReport& vm : report.backups.vms) {
    if (is_backed_up(vm)) backed_up.insert(vm.name);
  }
  CoverageReport& coverage = report.coverage;
  for (const VmReport& vm : report.vms) {
    if (!backed_up.contains(vm.name)) {
      coverage.without_backup.push_back(vm.name);
    } else if (!vm.node.empty()) {
      ++coverage.backed_up;
    }
  }
}

}  // namespace clusterd
