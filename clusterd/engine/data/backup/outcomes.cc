#include "clusterd/engine/data/backup/outcomes.h"

#include <algorithm>
#include <set>
#include <string>
#include <utility>

#include "clusterd/engine/data/backup/auto_tests.h"
#include "clusterd/engine/data/backup/job_memory.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/backup/scans.h"
#include "clusterd/engine/data/backup/schedule.h"
#include "clusterd/engine/data/backup/snapshot_jobs.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_comparison.h"

namespace clusterd {
namespace {

bool follows_policy(const ClusterState& state, const BackupTask& task) {
  const BackupPolicy* policy = backup_policy(state, *task.vm);
  if (policy == nullptr) return true;
  return task.repository == policy->repository &&
         (task.kind != BackupJobKind::copy || task.copy_to == copy_target(state.config, *policy));
}

template <class State>
auto find_series(State& state, const BackupTask& task) {
  using enum BackupJobKind;
  auto& backups = state.backups;
  decltype(&backups.vms.begin()->second.backup) series = nullptr;
  if (!task.vm) {
    const auto record = backups.repositories.find(task.repository);
    if (record == backups.repositories.end()) return series;
    if (task.kind == scan) return &record->second.scan;
    return task.kind == prune ? &record->second.prune : &record->second.check;
  }
  const auto record = backups.vms.find(*task.vm);
  if (record == backups.vms.end() || !follows_policy(state, task)) return series;
  if (task.kind == backup) series = &record->second.backup;
  if (task.kind == test) series = &record->second.test;
  if (task.kind == copy) series = &record->second.copy;
  return series;
}

// The test of an older point, or of a mistyped one, is no evidence about the current backups.
bool tests_other_point(const ClusterState& state, const BackupOutcome& outcome) {
  const BackupTask& task = outcome.task;
  if (task.kind != BackupJobKind::test || task.point.empty()) return false;
  if (outcome.result.error == BackupError::repository_damaged) return false;
  const auto& newest = state.backups.vms.at(*task.vm).backup.success;
  return !newest || newest->task.point != outcome.result.point;
}

// Call this before a successful job replaces its predecessor in its series.
void record_new_point(VmBackups& record, const BackupTask& task) {
  if (task.kind == BackupJobKind::backup && record.points) record.points->missing.clear();
  if (task.kind != BackupJobKind::copy) return;
  // A repeated copy does not bring back a point that an operator has deleted in the target.
  if (record.copy.success && record.copy.success->task.point == task.point) return;
  record.newest_copy = task.point;
  if (record.copies && !task.point.empty()) record.copies->missing.clear();
}

// Records what a backup or a test has shown about the VM's newest point.
void record_evidence(ClusterState& state, const BackupOutcome& outcome) {
  const BackupTask& task = outcome.task;
  const BackupResult& result = outcome.result;
  const bool has_stored = task.kind == BackupJobKind::backup && !result.error;
  if (state.feature_level < kAutoTestLevel || (!has_stored && task.kind != BackupJobKind::test)) {
    return;
  }
  VmBackups& record = state.backups.vms.at(*task.vm);
  if (has_stored) record.had_agent = state.vms.at(*task.vm).guest.proven.agent;
  if (result.read_back && result.read_back->bytes == result.read_back->total) {
    record.damaged = false;
  }
  if (result.error == BackupError::repository_damaged && task.point.empty()) record.damaged = true;
}

void update_series(ClusterState& state, const BackupOutcome& outcome) {
  BackupSeries* series = find_series(state, outcome.task);
  if (series == nullptr || tests_other_point(state, outcome)) return;
  record_evidence(state, outcome);
  const BackupResult& result = outcome.result;
  if (!result.error) {
    if (outcome.task.kind == BackupJobKind::backup && !series->success) {
      // Tests and copies become possible only with the first point.
      VmBackups& record = state.backups.vms.at(*outcome.task.vm);
      for (BackupSeries* later : {&record.test, &record.copy}) {
        if (later->scheduled_since) later->scheduled_since = state.time;
      }
      if (record.auto_tests_since) record.auto_tests_since = state.time;
    }
    if (outcome.task.vm) record_new_point(state.backups.vms.at(*outcome.task.vm), outcome.task);
    *series = BackupSeries{.success = outcome, .scheduled_since = series->scheduled_since};
    return;
  }
  if (is_job_failure(result)) {
    if (!series->failure || is_inconclusive(*series->failure) || !is_inconclusive(outcome)) {
      series->failure = outcome;
    }
    ++series->failures;
  }
  series->retry_at = state.time + retry_delay(state, outcome.task, *result.error, series->failures);
}

void update_vm_record(const ClusterState& state, VmBackups& record, const BackupOutcome& outcome) {
  const BackupResult& result = outcome.result;
  const auto& newest = record.backup.success;
  if (outcome.task.kind == BackupJobKind::delete_point && !result.error && newest &&
      newest->task.repository == outcome.task.repository && newest->task.point == result.point) {
    fall_back_to(state, record, result.remaining);
  } else if (outcome.task.kind == BackupJobKind::delete_point && !result.error &&
             relied_point(record, outcome.task.repository) == result.point) {
    record.newest_copy.clear();
  }
  if (outcome.task.kind != BackupJobKind::backup) return;
  BackupTotals& totals = record.totals;
  if (is_job_failure(result)) ++totals.failures;
  if (result.error) return;
  ++totals.backups;
  if (result.full_read) ++totals.full_reads;
  totals.bytes_read += result.bytes_read;
  totals.bytes_written += result.bytes_written;
}

void update_repository_records(ClusterState& state, const BackupOutcome& outcome) {
  record_removals(state, outcome);
  if (outcome.result.error) return;
  for (auto& [name, record] : state.backups.repositories) {
    if (!uses_repository(outcome.task, name)) continue;
    if (!record.used_since) record.used_since = state.time;
    if (outcome.task.kind == BackupJobKind::check) ++record.checks_passed;
    // Successive checks read different parts of the data.
    if (outcome.task.kind == BackupJobKind::check && record.damage) {
      record.damage->checked += state.config.repositories.at(name).check_percent;
      if (record.damage->checked >= 100) record.damage.reset();
    }
    if (outcome.task.kind == BackupJobKind::backup) {
      record.blobs += outcome.result.bytes_written / kBytesPerBlob;
    }
  }
}

void update_scheduled_since(ClusterState& state) {
  const auto update = [&](BackupSeries& series, bool scheduled) {
    if (scheduled == series.scheduled_since.has_value()) return;
    series.scheduled_since = scheduled ? std::optional(state.time) : std::nullopt;
  };
  for (const auto& [name, declaration] : state.config.vms) {
    const BackupPolicy* policy = backup_policy(state.config, declaration);
    if (policy == nullptr) continue;
    VmBackups& record = state.backups.vms.at(declaration.domain.uuid);
    update(record.backup, policy->every != Duration(0));
    update(record.test, policy->test_every != Duration(0));
    update(record.copy, !copy_target(state.config, *policy).empty());
    if (auto_test_interval(state, *policy) == Duration(0)) {
      record.auto_tests_since.reset();
    } else if (!record.auto_tests_since) {
      record.auto_tests_since = state.time;
    }
  }
  for (const auto& [name, repository] : state.config.repositories) {
    RepositoryState& record = state.backups.repositories.at(name);
    update(record.prune, repository.prune_interval() != Duration(0));
    update(record.check, repository.check_every != Duration(0));
    update(record.scan, repository.scan_every != Duration(0));
  }
}

}  // namespace

void begin_auto_tests(ClusterState& state) {
  BackupState& backups = state.backups;
  if (backups.has_auto_tests || backups.vms.empty() || state.feature_level < kAutoTestLevel) return;
  backups.has_auto_tests = true;
  update_scheduled_since(state);
}

bool is_job_failure(const BackupResult& result) {
  return result.error && result.error != BackupError::cancelled &&
         result.error != BackupError::preempted;
}

TaskOutcome task_outcome(const BackupResult& result) {
  if (result.error) return is_job_failure(result) ? TaskOutcome::failed : TaskOutcome::cancelled;
  const auto skipped = [](const TestedCheck& one) { return one.outcome == TestOutcome::not_run; };
  return std::ranges::any_of(result.checks, skipped) ? TaskOutcome::incomplete
                                                     : TaskOutcome::succeeded;
}

const BackupSeries* series_of(const ClusterState& state, const BackupTask& task) {
  return find_series(state, task);
}

BackupOutcome close_job(ClusterState& state, OpId id, BackupResult result) {
  BackupState& backups = state.backups;
  const BackupJob job = std::move(backups.jobs.extract(id).mapped());
  const RepositoryScan scan = std::exchange(result.scan, {});
  BackupOutcome outcome{id, job.task, std::nullopt, job.created, state.time, std::move(result)};
  if (is_snapshot_job(job.task.kind)) close_snapshot_job(state, id, job, outcome.result);
  if (job.task.concerns_snapshot()) return outcome;
  if (job.run) {
    outcome.node = job.run->executor.node;
    outcome.started = job.run->since;
    // The executor cannot distinguish a lost bitmap from one that has never existed.
    const BackupSeries* earlier = find_series(state, job.task);
    if (outcome.result.full_read == FullRead::bitmap_lost && (!earlier || !earlier->success)) {
      outcome.result.full_read = FullRead::first_backup;
    }
    update_series(state, outcome);
    update_repository_records(state, outcome);
    const auto vm = job.task.vm ? backups.vms.find(*job.task.vm) : backups.vms.end();
    if (vm != backups.vms.end()) update_vm_record(state, vm->second, outcome);
  }
  // The restore module records the events and the result of a restore.
  const VmRestore* restore =
      job.task.kind == BackupJobKind::restore ? find_restore(state, *job.task.vm) : nullptr;
  if (Task* task = find_open_task(state, {restore != nullptr ? restore->task : id})) {
    task->job = outcome;
  }
  if (job.task.kind == BackupJobKind::restore) return outcome;
  std::vector<Notice> notices = describe_outcome(state, outcome);
  const EventKind kind =
      is_job_failure(outcome.result) ? EventKind::backup_failed : EventKind::backup;
  const bool has_scanned = job.task.kind == BackupJobKind::scan && job.run && !outcome.result.error;
  // Routine scans would displace all other events.
  if (!has_scanned || job.requested) {
    for (const Notice& notice : notices) record(state, kind, outcome.node, job.task.vm, notice);
  }
  if (const auto loss = has_scanned ? record_scan(state, job, scan) : std::nullopt) {
    record(state, EventKind::backup_failed, outcome.node, std::nullopt, *loss);
    notices.push_back(*loss);
  }
  report_result(state, {id}, task_outcome(outcome.result), notices);
  return outcome;
}

Notice describe_difference(const std::string& vm, const BackupResult& result) {
  const DiskDifference& found = *result.difference;
  return notice::backup_difference_repaired(vm, found.disk, Bytes{found.offset},
                                            Bytes{found.bytes});
}

std::vector<Notice> describe_outcome(const ClusterState& state, const BackupOutcome& outcome) {
  const BackupTask& task = outcome.task;
  const BackupResult& result = outcome.result;
  const std::string subject = subject_of(state, task);
  const std::string_view kind = yaml_value(task.kind);
  if (is_job_failure(result)) {
    return {notice::backup_job_failed(kind, subject, yaml_value(*result.error), result.detail)};
  }
  if (result.error) return {notice::backup_job_abandoned(kind, subject, yaml_value(*result.error))};
  if (task.kind != BackupJobKind::backup) {
    std::vector<std::string> skipped;
    for (const TestedCheck& check : result.checks) {
      if (check.outcome == TestOutcome::not_run) skipped.push_back(check.name);
    }
    if (!skipped.empty()) return {notice::backup_checks_not_run(subject, skipped)};
    if (const auto& read = result.read_back; read && task.without_copy) {
      return {notice::backup_data_tested(subject, Bytes{read->bytes}, Bytes{read->total})};
    }
    return {
        notice::backup_job_done(kind, subject, node_name(state, outcome.node.value_or(NodeId{})))};
  }
  std::vector notices{notice::backup_point_stored(
      subject, task.point, task.repository, Bytes{result.bytes_read}, Bytes{result.bytes_written})};
  if (const auto missing = missing_targets(result.disks); !missing.empty()) {
    notices.push_back(notice::backup_point_incomplete(task.point, missing));
  }
  if (result.full_read && result.full_read != FullRead::first_backup) {
    notices.push_back(notice::backup_full_read(subject, yaml_value(*result.full_read)));
  }
  if (result.difference) notices.push_back(describe_difference(subject, result));
  if (!result.detail.empty()) {
    notices.push_back(result.quiesced ? notice::backup_not_copy_only(subject, result.detail)
                                      : notice::backup_not_quiesced(subject, result.detail));
  }
  return notices;
}

void update_backup_records(ClusterState& state) {
  BackupState& backups = state.backups;
  const Configuration& config = state.config;
  if (config.repositories.empty() && backups.repositories.empty()) return;
  std::erase_if(backups.repositories, [&](const auto& record) {
    const auto declared = config.repositories.find(record.first);
    return declared == config.repositories.end() ||
           declared->second.location != record.second.location;
  });
  const auto is_outdated = [&](const std::optional<BackupOutcome>& outcome) {
    if (!outcome) return false;
    const BackupTask& task = outcome->task;
    return !follows_policy(state, task) || !backups.repositories.contains(task.repository) ||
           (!task.copy_to.empty() && !backups.repositories.contains(task.copy_to));
  };
  const auto keep_if_in = [&](std::optional<KnownPoints>& known, const std::string& name) {
    if (known && (known->repository != name || !backups.repositories.contains(name))) known.reset();
  };
  std::map<VmId, VmBackups> kept;
  for (const auto& [name, declaration] : config.vms) {
    const VmId& id = declaration.domain.uuid;
    const bool has_policy = backup_policy(config, declaration) != nullptr;
    const auto known = backups.vms.find(id);
    if (known == backups.vms.end()) {
      if (has_policy) kept[id].since = state.time;
      continue;
    }
    VmBackups& record = known->second;
    for (BackupSeries* series : {&record.backup, &record.test, &record.copy}) {
      if (!is_outdated(series->success) && !is_outdated(series->failure)) continue;
      *series = {};
      if (series == &record.backup) record.since = state.time;
    }
    if (has_policy) {
      const BackupPolicy& policy = *backup_policy(config, declaration);
      keep_if_in(record.points, policy.repository);
      keep_if_in(record.copies, copy_target(config, policy));
      kept[id] = std::move(record);
    } else if (state.vms.contains(id)) {
      state.vms.at(id).disks.tracking_ended = true;
    }
  }
  backups.vms = std::move(kept);
  for (const auto& [name, repository] : config.repositories) {
    backups.repositories[name].location = repository.location;
  }
  update_scheduled_since(state);
}

}  // namespace clusterd
