// Backups: the replicated jobs and outcomes, and the log entries that change them. Restore points
// are not replicated, because the repository is the truth about them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/model/data/backup.h"

namespace clusterd {

// What a job is to do.
struct BackupTask {
  BackupJobKind kind = BackupJobKind::backup;
  std::optional<VmId> vm;  // nullopt if is_repository_job(kind)
  std::string repository;
  std::string copy_to;     // for a copy
  std::string point;       // see RunBackupJob; the state machine chooses that of a backup
  std::string point_name;  // for a backup, and for is_snapshot_job(kind) the name of the snapshot
  // For a test:
  bool automatic = false;     // `auto_test_every` has scheduled it
  bool without_copy = false;  // it is automatic, and only reads the point's data

  // Returns whether the job creates, deletes or reverts to a snapshot. It then has no repository.
  [[nodiscard]] bool concerns_snapshot() const {
    return is_snapshot_job(kind) || (kind == BackupJobKind::restore && repository.empty());
  }

  CLUSTERD_FIELDS(s.kind, s.vm, s.repository, s.copy_to, s.point, s.point_name, s.automatic,
                  s.without_copy);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 6 : 8; }
  friend bool operator==(const BackupTask&, const BackupTask&) = default;
};

// The part of a job that exists once it has an executor and occupies slots.
struct BackupRun {
  OpId intent;  // the StartBackupJob entry
  NodeBoot executor;
  Incarnation incarnation;
  ClusterTime since;
  // Of the VM. A backup is void once that has changed (D7), except by a start that was refused.
  Generation generation;
  bool active = false;    // backup, snapshot: the VM was active on the executor
  bool may_seal = false;  // backup of a stopped VM: its disks were read while it stayed stopped
  std::optional<BackupError> cancelled;  // the executor must end the job, for this reason
  BackupProgress progress;
  LogIndex seal_index;  // the entry that has set `may_seal`

  CLUSTERD_FIELDS(s.intent, s.executor, s.incarnation, s.since, s.generation, s.active, s.may_seal,
                  s.cancelled, s.progress, s.seal_index);
  friend bool operator==(const BackupRun&, const BackupRun&) = default;
};

// An open job. Its id is the position of the entry that created it. That is also the id of its task
// (model/task.h), unless the job is a part of a restore.
struct BackupJob {
  BackupTask task;
  bool requested = false;  // by an operator; otherwise it is scheduled
  ClusterTime created;
  std::optional<BackupRun> run;  // nullopt: a requested job that waits for its turn
  std::uint64_t command = 0;     // of the BackupCommandEntry
  bool extra = false;            // requested by a user who is no administrator; see RunBackupJob

  // Returns whether the job runs, and writes the disks without the guest's QEMU. It is then the
  // VM's open operation, and its executor is a holder (D6).
  [[nodiscard]] bool writes_disks() const {
    return run &&
           (task.kind == BackupJobKind::restore || (is_snapshot_job(task.kind) && !run->active));
  }

  CLUSTERD_FIELDS(s.task, s.requested, s.created, s.run, s.command, s.extra);
  friend bool operator==(const BackupJob&, const BackupJob&) = default;
};

// A job that has ended.
struct BackupOutcome {
  OpId job;
  BackupTask task;
  std::optional<NodeId> node;  // nullopt: it has never run
  ClusterTime started;         // for a backup, the time of its point
  ClusterTime ended;
  BackupResult result;

  CLUSTERD_FIELDS(s.job, s.task, s.node, s.started, s.ended, s.result);
  friend bool operator==(const BackupOutcome&, const BackupOutcome&) = default;
};

// The record of one kind of job for one VM or repository.
struct BackupSeries {
  std::optional<BackupOutcome> success;  // the latest one
  // The latest failure since that success. A cancelled or preempted job is not a failure.
  std::optional<BackupOutcome> failure;
  std::uint32_t failures = 0;  // consecutive
  ClusterTime retry_at;        // no scheduled job begins before this time
  // Since when such jobs are scheduled and possible; nullopt while the declarations schedule none.
  std::optional<ClusterTime> scheduled_since = {};

  CLUSTERD_FIELDS(s.success, s.failure, s.failures, s.retry_at, s.scheduled_since);
  friend bool operator==(const BackupSeries&, const BackupSeries&) = default;
};

// Counters for the metrics. They never decrease.
struct BackupTotals {
  std::uint64_t backups = 0;
  std::uint64_t failures = 0;
  std::uint64_t full_reads = 0;
  std::uint64_t bytes_read = 0;
  std::uint64_t bytes_written = 0;

  CLUSTERD_FIELDS(s.backups, s.failures, s.full_reads, s.bytes_read, s.bytes_written);
  friend bool operator==(const BackupTotals&, const BackupTotals&) = default;
};

// What the latest scan has found about the points of a VM in one repository.
struct KnownPoints {
  std::string repository{};
  PointCount count{};
  ClusterTime verified{};  // when that scan began
  std::string missing{};   // the newest point, if it has vanished and no job has replaced it yet

  CLUSTERD_FIELDS(s.repository, s.count, s.verified, s.missing);
  friend bool operator==(const KnownPoints&, const KnownPoints&) = default;
};

struct VmBackups {
  ClusterTime since;  // when the VM got its policy or its current repository
  BackupSeries backup;
  BackupSeries test;
  BackupSeries copy;
  BackupTotals totals;
  std::optional<ClusterTime> arrived{};  // when its recovery plan last made its disks live here
  std::optional<KnownPoints> points{};
  std::optional<KnownPoints> copies{};
  std::string newest_copy{};  // the id of the point that the second repository must have, or empty
  ClusterTime regular_at{};   // the time of the latest point that is not an extra one
  // Since when automatic tests are scheduled and possible; nullopt while there are none.
  std::optional<ClusterTime> auto_tests_since{};
  bool had_agent = false;  // the guest agent had replied before the newest point was stored
  // A test could not read data that later points inherit. Only a read of all data ends this.
  bool damaged = false;

  CLUSTERD_FIELDS(s.since, s.backup, s.test, s.copy, s.totals, s.arrived, s.points, s.copies,
                  s.newest_copy, s.regular_at, s.auto_tests_since, s.had_agent, s.damaged);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 10 : 13; }
  friend bool operator==(const VmBackups&, const VmBackups&) = default;
};

// Points that have vanished although no job of this cluster has removed them.
struct PointLoss {
  std::uint64_t points = 0;  // a lower bound
  VmId vm{};                 // one of the affected VMs
  ClusterTime noticed{};     // by the latest scan that has found a loss

  CLUSTERD_FIELDS(s.points, s.vm, s.noticed);
  friend bool operator==(const PointLoss&, const PointLoss&) = default;
};

// Missing or corrupt data that a restore has found. It stays recorded until the same restore has
// succeeded, or until checks have read all data of the repository.
struct FoundDamage {
  std::string point{};        // empty if it is not known, or if several points were affected
  std::uint32_t disks = 0;    // how many of its disks were to be restored
  std::uint32_t checked = 0;  // the percentage of the data that checks have read since

  CLUSTERD_FIELDS(s.point, s.disks, s.checked);
  friend bool operator==(const FoundDamage&, const FoundDamage&) = default;
};

struct RepositoryState {
  std::string location;                   // the record starts afresh when this changes
  std::optional<ClusterTime> used_since;  // the first successful job; prunes and checks follow it
  BackupSeries prune;
  BackupSeries check;
  std::uint32_t checks_passed = 0;
  BackupSeries scan{};
  // How many points this cluster's jobs may have removed since the last scan began, and when the
  // last of these jobs ended.
  std::uint32_t removed = 0;
  ClusterTime removed_at{};
  std::optional<PointLoss> loss{};  // stays until a requested scan finds no further one
  std::uint64_t blobs = 0;          // the last count, plus an estimate for the backups since
  std::optional<ClusterTime> blobs_counted{};
  std::map<NodeId, RepositoryCheck> nodes{};
  std::optional<FoundDamage> damage{};

  CLUSTERD_FIELDS(s.location, s.used_since, s.prune, s.check, s.checks_passed, s.scan, s.removed,
                  s.removed_at, s.loss, s.blobs, s.blobs_counted, s.nodes, s.damage);
  friend bool operator==(const RepositoryState&, const RepositoryState&) = default;
};

// A guest may be frozen (D3). The record outlives its job and follows the VM through migrations.
// Only evidence removes it: the guest agent has reported `thawed`, or the VM has no holder left.
struct FreezeIntent {
  OpId job;
  ClusterTime since;

  CLUSTERD_FIELDS(s.job, s.since);
  friend bool operator==(const FreezeIntent&, const FreezeIntent&) = default;
};

inline constexpr std::size_t kPointNameLimit = 64;  // bytes of the id or the name of a point
inline constexpr std::size_t kQueuedJobLimit = 1024;

struct BackupState {
  std::map<OpId, BackupJob> jobs;
  std::map<VmId, VmBackups> vms;  // one for each declared VM that has a policy
  std::map<std::string, RepositoryState> repositories;  // one for each declared repository
  std::map<VmId, FreezeIntent> freezes;
  DiskSnapshots snapshots;  // only of declared VMs
  // The policies that were declared before feature level 4 have got their automatic tests.
  bool has_auto_tests = false;

  // Returns whether the node has reported that it cannot use the repository.
  [[nodiscard]] bool is_unusable(const std::string& repository, NodeId node) const {
    const auto record = repositories.find(repository);
    if (record == repositories.end()) return false;
    const auto check = record->second.nodes.find(node);
    return check != record->second.nodes.end() && check->second.error.has_value();
  }

  CLUSTERD_FIELDS(s.jobs, s.vms, s.repositories, s.freezes, s.snapshots, s.has_auto_tests);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 5 : 6; }
  friend bool operator==(const BackupState&, const BackupState&) = default;
};

// Log entry: an operator queues a job, or cancels one. See model/admin.h for `command` and `by`.
struct BackupCommandEntry {
  BackupTask task;
  std::optional<OpId> cancel;  // the job to cancel; with `task.vm`, all jobs of that VM instead
  std::uint64_t command = 0;
  std::string by;
  std::optional<ConfigVersion> authorized_for{};
  bool damaged = false;  // see BackupCommand

  CLUSTERD_FIELDS(s.task, s.cancel, s.command, s.by, s.authorized_for, s.damaged);
};

// Log entry: the coordinator gives a job its executor. For a backup that may freeze the guest, it
// is also the freeze intent.
struct StartBackupJob {
  std::optional<OpId> queued;  // a requested job; nullopt: the scheduled job `task`
  BackupTask task;
  NodeBoot on;
  Generation generation;  // of the VM, on which the job was planned (R6)

  CLUSTERD_FIELDS(s.queued, s.task, s.on, s.generation);
};

// Log entry from the executor of a job.
struct ReportBackupJob {
  OpId job;
  BackupProgress progress;
  bool disks_read = false;  // asks for BackupRun::may_seal

  CLUSTERD_FIELDS(s.job, s.progress, s.disks_read);
};

// Log entry that ends a job. Its executor sends it, or a later daemon on the same boot.
struct EndBackupJob {
  OpId job;
  BackupResult result;
  std::optional<Notice> reason = {};  // why the engine has refused a restore

  CLUSTERD_FIELDS(s.job, s.result, s.reason);
};

// Log entry with those results of the sender's checks that differ from the state.
struct ReportRepositories {
  std::map<std::string, RepositoryCheck> repositories{};
  std::uint32_t completed = 0;  // see NodeChecks::repositories_completed

  CLUSTERD_FIELDS(s.repositories, s.completed);
};

// Log entry from the VM's node: the freeze of this job is over.
struct ReportThawed {
  VmId vm;
  OpId job;

  CLUSTERD_FIELDS(s.vm, s.job);
};

}  // namespace clusterd
