// The part of the status that describes backups. docs/reference/states.md explains the names.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/data/backup_state.h"

namespace clusterd {

enum class BackupJobStatus : std::uint8_t {
  queued,
  running,
  cancelling,
  succeeded,
  incomplete,  // a restore test in which no check has failed, but some were not run
  failed,
  cancelled,
};
constexpr auto yaml_values(BackupJobStatus) {
  return schema::values_up_to<BackupJobStatus::cancelled>(
      "queued", "running", "cancelling", "succeeded", "incomplete", "failed", "cancelled");
}

struct BackupJobReport {
  std::string id;
  BackupJobKind kind = BackupJobKind::backup;
  std::string vm;  // empty for a job of a whole repository; the UUID if the VM was deleted
  std::string repository;
  std::string copy_to;
  BackupJobStatus state = BackupJobStatus::queued;
  std::string node;  // empty if the job has not begun
  ClusterTime since;
  std::optional<ClusterTime> ended;
  std::optional<Notice> reason;  // why it waits, or why it has not succeeded
  BackupProgress progress;
  std::optional<BackupResult> result;
  bool automatic = false;  // as in BackupTask
  CLUSTERD_FIELDS(s.id, s.kind, s.vm, s.repository, s.copy_to, s.state, s.node, s.since, s.ended,
                  s.reason, s.progress, s.result, s.automatic);
};

// The condition of one kind of recurring job, from the worst to the best.
enum class BackupStatus : std::uint8_t {
  lost,        // the newest point has vanished from the repository, or is damaged
  overdue,     // no job has succeeded in time, whether or not one has failed
  failing,     // the latest job has failed
  incomplete,  // see BackupJobStatus; or the newest point lacks a declared disk
  unknown,     // the reporting node is not synced, or no scan or test has verified it in time
  no_policy,   // neither the VM nor its profile has the key `backup`
  pending,     // a job is expected, and is not late yet
  off,         // the job is deliberately not scheduled
  ok,
};
constexpr auto yaml_values(BackupStatus) {
  return schema::values_up_to<BackupStatus::ok>("lost", "overdue", "failing", "incomplete",
                                                "unknown", "no_policy", "pending", "off", "ok");
}

struct BackupSeriesReport {
  BackupStatus state = BackupStatus::off;
  std::optional<Notice> reason;         // why it is not ok, or is blocked
  std::optional<ClusterTime> deadline;  // when the state becomes overdue without a new success
  std::uint32_t failures = 0;           // consecutive
  std::optional<BackupJobReport> success;
  std::optional<BackupJobReport> failure;  // the latest one since that success
  CLUSTERD_FIELDS(s.state, s.reason, s.deadline, s.failures, s.success, s.failure);
};

struct PointsReport {
  std::uint32_t count = 0;
  ClusterTime verified{};
  CLUSTERD_FIELDS(s.count, s.verified);
};

struct VmBackupReport {
  std::string name;
  std::string repository;  // empty without a policy
  std::string copy_to;
  BackupSeriesReport backup;
  BackupSeriesReport test;
  BackupSeriesReport copy;
  std::optional<ClusterTime> next;          // when the next backup is due
  std::optional<ClusterTime> frozen_since;  // set if a freeze may have lasted abnormally long
  BackupTotals totals;
  std::optional<PointsReport> points{};  // in `repository`; nullopt before the first scan
  std::optional<PointsReport> copies{};  // in `copy_to`
  CLUSTERD_FIELDS(s.name, s.repository, s.copy_to, s.backup, s.test, s.copy, s.next, s.frozen_since,
                  s.totals, s.points, s.copies);
};

// Returns whether the VM has scheduled backups and a restore point that is as recent as they imply.
[[nodiscard]] inline bool is_backed_up(const VmBackupReport& vm) {
  const BackupSeriesReport& backup = vm.backup;
  return backup.success && backup.deadline &&
         (!backup.success->result || missing_targets(backup.success->result->disks).empty()) &&
         (backup.state == BackupStatus::ok || backup.state == BackupStatus::failing);
}

struct RepositoryNodeReport {
  std::string name;
  std::optional<bool> usable{};  // nullopt: the node has not checked the repository yet
  std::optional<BackupError> error{};
  std::uint64_t free_bytes = 0;
  std::uint64_t total_bytes = 0;  // 0: not known
  CLUSTERD_FIELDS(s.name, s.usable, s.error, s.free_bytes, s.total_bytes);
};

struct RepositoryReport {
  std::string name;
  BackupSeriesReport prune;
  BackupSeriesReport check;
  BackupSeriesReport scan{};
  std::vector<RepositoryNodeReport> nodes{};  // the synced ones
  std::optional<std::uint64_t> blobs{};       // nullopt until a scan has counted them
  std::uint64_t job_memory = 0;               // the estimate for its largest job, in bytes
  std::vector<Notice> alarms{};               // apart from those of its jobs
  std::vector<Notice> warnings{};
  CLUSTERD_FIELDS(s.name, s.prune, s.check, s.scan, s.nodes, s.blobs, s.job_memory, s.alarms,
                  s.warnings);
};

struct BackupReport {
  std::vector<VmBackupReport> vms;  // all declared VMs, by name; empty if no repository is declared
  std::vector<RepositoryReport> repositories;
  std::vector<BackupJobReport> jobs;      // waiting or running
  std::vector<BackupJobReport> finished;  // the latest ones, oldest first
  CLUSTERD_FIELDS(s.vms, s.repositories, s.jobs, s.finished);
};

}  // namespace clusterd
