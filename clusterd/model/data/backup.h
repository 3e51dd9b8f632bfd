// Backups: the values that the engine exchanges with the Backups port (ports/backups.h). The
// replicated state and the log entries are in backup_state.h.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/utc_offsets.h"
#include "clusterd/model/data/backup_comparison.h"
#include "clusterd/model/data/point_disks.h"
#include "clusterd/model/data/restore.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/disk_ids.h"
#include "clusterd/model/vm/disk_snapshot.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

// `copy` copies the points of one VM to a second repository. `prune` applies the retention rules
// and frees space. `scan` lists the points that a repository really has. The last two have no
// repository, and neither has the restore that reverts a VM to a snapshot.
enum class BackupJobKind : std::uint8_t {
  backup,
  restore,
  test,
  delete_point,
  prune,
  check,
  copy,
  scan,
  snapshot,
  delete_snapshot
};
constexpr auto yaml_values(BackupJobKind) {
  return schema::values_up_to<BackupJobKind::delete_snapshot>("backup", "restore", "test", "delete",
                                                              "prune", "check", "copy", "scan",
                                                              "snapshot", "delete_snapshot");
}
// Returns whether a job needs restic's exclusive lock, and so runs alone in its repository.
[[nodiscard]] constexpr bool is_exclusive(BackupJobKind kind) {
  return kind == BackupJobKind::delete_point || kind == BackupJobKind::prune ||
         kind == BackupJobKind::check;
}

// Returns whether a job concerns a whole repository, and so has no VM.
[[nodiscard]] constexpr bool is_repository_job(BackupJobKind kind) {
  return kind == BackupJobKind::prune || kind == BackupJobKind::check ||
         kind == BackupJobKind::scan;
}

// Returns true for the jobs that create or delete a snapshot.
[[nodiscard]] constexpr bool is_snapshot_job(BackupJobKind kind) {
  return kind == BackupJobKind::snapshot || kind == BackupJobKind::delete_snapshot;
}

// Why a job has failed. The names are stable.
enum class BackupError : std::uint8_t {
  other,
  cancelled,    // by an operator. The adapter also reports this after every CancelBackupJob.
  preempted,    // it made way for a start, a stop, a migration or a restore (D7)
  interrupted,  // its mover, its daemon or its node has ended
  timed_out,
  repository_unreachable,
  repository_missing,
  repository_full,
  repository_locked,
  repository_damaged,
  wrong_password,
  secret_unreadable,
  point_not_found,
  freeze_failed,  // with `quiesce: require`
  scratch_full,
  capture_failed,
  disk_failed,         // a disk of the VM cannot be opened, read or written
  test_failed,         // the copy did not boot, or did not pass its checks
  destination_exists,  // a restore would overwrite a disk or a firmware file unasked (D8)
  overlay_missing,     // the writes of an instantly restored guest are not on this node
  disk_unrecorded,     // the guest has a disk that the cluster has not recorded yet (V10)
};
constexpr auto yaml_values(BackupError) {
  return schema::values_up_to<BackupError::disk_unrecorded>(
      "other", "cancelled", "preempted", "interrupted", "timed_out", "repository_unreachable",
      "repository_missing", "repository_full", "repository_locked", "repository_damaged",
      "wrong_password", "secret_unreadable", "point_not_found", "freeze_failed", "scratch_full",
      "capture_failed", "disk_failed", "test_failed", "destination_exists", "overlay_missing",
      "disk_unrecorded");
}

// Why a backup has read a disk in full (D5).
enum class FullRead : std::uint8_t { first_backup, bitmap_lost, disk_changed, shared_disk };
constexpr auto yaml_values(FullRead) {
  return schema::values_up_to<FullRead::shared_disk>("first_backup", "bitmap_lost", "disk_changed",
                                                     "shared_disk");
}

enum class TestOutcome : std::uint8_t { passed, failed, not_run };
constexpr auto yaml_values(TestOutcome) {
  return schema::values_up_to<TestOutcome::not_run>("passed", "failed", "not_run");
}

// The longest explanation in the result of a job, and of one check in it, in bytes.
inline constexpr std::size_t kBackupDetailLimit = 512;
inline constexpr std::size_t kTestDetailLimit = 128;
inline constexpr std::size_t kTestCheckLimit = 66;  // the probes, the guest agent and the boot

// The data of a point that a job has read from the repository and found to match its digests.
struct ReadBack {
  std::uint64_t bytes = 0;
  std::uint64_t total = 0;  // of the point, without its holes

  CLUSTERD_FIELDS(s.bytes, s.total);
  friend bool operator==(const ReadBack&, const ReadBack&) = default;
};

// The result of one health check in a restore test.
struct TestedCheck {
  std::string name;
  TestOutcome outcome = TestOutcome::not_run;
  DisplayText detail;

  CLUSTERD_FIELDS(s.name, s.outcome, s.detail);
  friend bool operator==(const TestedCheck&, const TestedCheck&) = default;
};

// The newest restore point that a VM has left after a deletion or a loss.
struct RemainingPoint {
  std::string id;
  ClusterTime time;
  bool quiesced = false;
  PointDisks disks{};

  CLUSTERD_FIELDS(s.id, s.time, s.quiesced, s.disks);
  friend bool operator==(const RemainingPoint&, const RemainingPoint&) = default;
};

// How far the points of a VM have been copied. A point up to that time that the target lacks was
// removed there, and is not copied again.
struct CopyMark {
  std::string repository_id;  // of the target; a re-created repository has another one
  ClusterTime until;

  CLUSTERD_FIELDS(s.repository_id, s.until);
  friend bool operator==(const CopyMark&, const CopyMark&) = default;
};

// The points of one VM in one repository.
struct PointCount {
  std::uint32_t all = 0;
  std::uint32_t own = 0;  // those that this cluster has made; other clusters prune theirs
  ClusterTime until{};    // the order of the newest own point

  CLUSTERD_FIELDS(s.all, s.own, s.until);
  friend bool operator==(const PointCount&, const PointCount&) = default;
};

// What a scan is to verify about the points of one VM.
struct ExpectedPoints {
  std::string newest{};  // the id of the point on which the status relies; empty if there is none
  ClusterTime until{};   // PointCount::until of the previous scan

  CLUSTERD_FIELDS(s.newest, s.until);
  friend bool operator==(const ExpectedPoints&, const ExpectedPoints&) = default;
};

struct ScannedPoints {
  PointCount count{};
  std::uint32_t surviving = 0;  // the own points up to ExpectedPoints::until
  std::string missing{};        // ExpectedPoints::newest if the repository lacks it, or else empty
  std::optional<RemainingPoint> remaining{};  // with `missing`: the newest own point

  CLUSTERD_FIELDS(s.count, s.surviving, s.missing, s.remaining);
  friend bool operator==(const ScannedPoints&, const ScannedPoints&) = default;
};

struct RepositoryScan {
  std::map<VmId, ScannedPoints> vms{};
  std::optional<std::uint64_t> blobs{};  // in the repository's index, if they were counted

  CLUSTERD_FIELDS(s.vms, s.blobs);
  friend bool operator==(const RepositoryScan&, const RepositoryScan&) = default;
};

// How a job has ended. The members that do not concern its kind keep their defaults.
struct BackupResult {
  std::optional<BackupError> error;  // nullopt: the job has succeeded
  DisplayText detail;  // about the error, or why the guest was not quiesced; without secrets
  std::string point;   // the id of the point that was stored, restored, tested or deleted
  std::uint64_t bytes_read = 0;
  std::uint64_t bytes_written = 0;  // added to the repository, or written to the VM's disks
  bool quiesced = false;
  Duration frozen_for{0};
  std::optional<FullRead> full_read;      // set if any disk was read in full
  std::uint32_t points_removed = 0;       // by a prune
  std::optional<Duration> healthy_after;  // test: from the start of the copy until it passed
  std::vector<TestedCheck> checks;        // test
  bool untouched = false;                 // a failed job has certainly changed nothing
  // restore: the disks that have lost their backing chains, and the drives whose media are missing.
  // They become recorded changes of the VM (R31), and are not kept in the job's outcome.
  DeviceChanges devices;
  std::optional<RemainingPoint> remaining;     // delete
  std::optional<CopyMark> copied;              // copy
  std::string parent{};                        // backup: the id of the point on which it has built
  std::uint64_t bytes_compared = 0;            // backup: the part of `bytes_read` that was compared
  std::optional<DiskDifference> difference{};  // backup: its point has the disks' true content
  RepositoryScan scan{};                       // scan; it is not kept in the job's outcome
  PointDisks disks{};                          // backup: those of its point
  LargerDisks larger_disks{};                  // restore; it is not kept in the job's outcome
  SnapshotDisks snapshot_disks{};              // those that have got, or have lost, the snapshot
  std::optional<ReadBack> read_back{};         // backup, test

  CLUSTERD_FIELDS(s.error, s.detail, s.point, s.bytes_read, s.bytes_written, s.quiesced,
                  s.frozen_for, s.full_read, s.points_removed, s.healthy_after, s.checks,
                  s.untouched, s.devices, s.remaining, s.copied, s.parent, s.bytes_compared,
                  s.difference, s.scan, s.disks, s.larger_disks, s.snapshot_disks, s.read_back);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 22 : 23; }
  friend bool operator==(const BackupResult&, const BackupResult&) = default;
};

struct BackupProgress {
  std::uint64_t done = 0;   // bytes
  std::uint64_t total = 0;  // 0: not known

  CLUSTERD_FIELDS(s.done, s.total);
  friend bool operator==(const BackupProgress&, const BackupProgress&) = default;
};

// A repository, as one job uses it.
struct RepositoryAccess {
  std::string name;
  Repository declaration;
  std::uint64_t bandwidth = 0;  // this job's share, in KiB/s; 0: unlimited
  // The host names of the nodes that are confirmed dead. Their locks in the repository are stale.
  std::set<std::string> dead_nodes;

  CLUSTERD_FIELDS(s.name, s.declaration, s.bandwidth, s.dead_nodes);
};

// The VM of a job. A job for a whole repository leaves it empty.
struct BackupSubject {
  VmId id;
  std::string name;
  std::string xml;  // with `changes` and `firmware`, as in DispatchStart
  DeviceChanges changes;
  FirmwareFiles firmware;
  // The VM with its profile, domain XML, resources and repositories, for the point's manifest.
  Declarations declarations;
  ChangeRecord changed_blocks{};  // of a stopped VM
  KnownDisks disks{};
  bool pending = false;             // its run lacks a declared change
  std::set<std::string> ejected{};  // as in LiveChanges

  CLUSTERD_FIELDS(s.id, s.name, s.xml, s.changes, s.firmware, s.declarations, s.changed_blocks,
                  s.disks, s.pending, s.ejected);
};

// Runs a job on this node. The reply is BackupJobEnded.
struct RunBackupJob {
  OpId job;
  BackupJobKind kind = BackupJobKind::backup;
  RepositoryAccess repository;
  std::optional<RepositoryAccess> copy_to;  // for a copy
  BackupSubject vm;
  // For a backup, the id of the new point: 16 hex digits that were never used before (D5).
  // For a copy, the id of the newest point, unless an earlier copy has included it.
  // Otherwise the id or the name of a point; empty: the newest one.
  std::string point;
  std::string point_name;  // backup: a named point is kept until it is deleted
  ClusterTime time;        // the cluster time at which the job began; it orders the points
  // backup: whether the VM is active on this node. The job fails if libvirt disagrees.
  // The disks of a stopped VM are neither locked nor written, because another node may start the VM
  // at any time (D7). Its point is therefore sealed only after DisksRead and SealPoint.
  bool active = false;
  Quiesce quiesce = Quiesce::never;  // backup: anything else means that the intent is durable (D3)
  // backup: by target, only for disks without a source. The others have KnownDisk::excluded.
  std::set<std::string> exclude_disks;
  std::optional<RestoreTask> restore;
  HealthPolicy health;                  // test
  Duration test_timeout{0};             // test
  std::map<VmId, Retention> retention;  // prune: the points of all other VMs are kept
  std::uint32_t check_number =
      0;                     // counts the checks, so that each one reads another part of the data
  ClusterTime date{};        // `time` by the real calendar; backup: the date of the new point
  UtcOffsets utc_offsets{};  // prune: of the cluster's time zone
  std::set<std::string> kept_points;  // prune: the ids of points that stay in any case
  std::optional<CopyMark> copied;     // copy: from the last successful one
  ClusterId cluster{};  // a backup marks its point with this, and a prune removes no other points
  ComparisonSchedule comparison{};            // backup
  std::map<VmId, ExpectedPoints> expected{};  // scan
  bool count_blobs = false;                   // scan
  bool extra = false;  // backup: the point can displace only other extra points (D8)
  // Set if the job creates, deletes or reverts to a snapshot; `repository` is then empty. The first
  // two also use `active`, and a creation uses `quiesce`.
  std::optional<DiskSnapshot> snapshot{};
  // test: if this is set, the job first reads the point's data for up to this long; 0: all of it
  std::optional<Duration> read_for{};
  bool without_copy = false;  // test: see BackupTask

  CLUSTERD_FIELDS(s.job, s.kind, s.repository, s.copy_to, s.vm, s.point, s.point_name, s.time,
                  s.active, s.quiesce, s.exclude_disks, s.restore, s.health, s.test_timeout,
                  s.retention, s.check_number, s.date, s.utc_offsets, s.kept_points, s.copied,
                  s.cluster, s.comparison, s.expected, s.count_blobs, s.extra, s.snapshot,
                  s.read_for, s.without_copy);
};

// Ends a job at once. A job that is unknown or has ended is ignored.
struct CancelBackupJob {
  OpId job;

  CLUSTERD_FIELDS(s.job);
};

// The reply to DisksRead: the VM has stayed stopped, so the point may be sealed (D2).
struct SealPoint {
  OpId job;

  CLUSTERD_FIELDS(s.job);
};

// Thaws a guest that an ended job may have left frozen (D3). The reply is GuestThawed.
struct ThawGuest {
  VmId vm;

  CLUSTERD_FIELDS(s.vm);
};

// Ends the movers, captures and test copies that an earlier daemon has left on this node, and
// removes their files. It precedes the first job of each daemon. The reply is BackupsCleanedUp.
struct CleanUpBackups {
  CLUSTERD_FIELDS();
};

// Removes the bitmaps whose names begin with `prefix` from a VM, if it runs on this node.
struct RemoveBitmaps {
  VmId vm;
  std::string prefix;

  CLUSTERD_FIELDS(s.vm, s.prefix);
  friend auto operator<=>(const RemoveBitmaps&, const RemoveBitmaps&) = default;
};

// Checks whether this node can use a repository. The reply is RepositoryChecked.
struct CheckRepository {
  std::string name;
  Repository declaration;
  // Opening a repository costs half a second of processor time. It is skipped if
  // RepositoryChecked::inputs still has this value.
  Digest known_inputs{};

  CLUSTERD_FIELDS(s.name, s.declaration, s.known_inputs);
};

inline constexpr std::size_t kRepositoryDetailLimit = 256;  // bytes

// What one node has found about a repository.
struct RepositoryCheck {
  std::optional<BackupError> error{};  // nullopt: the node can use the repository
  DisplayText detail{};
  std::uint64_t free_bytes = 0;
  std::uint64_t total_bytes = 0;      // 0: not known, because the location is not a directory
  std::optional<VmId> shares_with{};  // one of its VMs that has a disk on the same storage

  CLUSTERD_FIELDS(s.error, s.detail, s.free_bytes, s.total_bytes, s.shares_with);
  friend bool operator==(const RepositoryCheck&, const RepositoryCheck&) = default;
};

// Event: the reply to CheckRepository.
struct RepositoryChecked {
  std::string name;
  RepositoryCheck check{};  // without `shares_with`
  // Changes with the files of the secrets and, in a directory, with the repository's keys. It does
  // not depend on their content. Zero after any error but `wrong_password`.
  Digest inputs{};
  std::set<std::uint64_t> file_systems{};  // on its storage, as in ResourceResult::file_system

  CLUSTERD_FIELDS(s.name, s.check, s.inputs, s.file_systems);
};

// Event: a job has made progress. The adapter posts at most a few of them each second.
struct BackupJobProgressed {
  OpId job;
  BackupProgress progress;

  CLUSTERD_FIELDS(s.job, s.progress);
};

// Event: the backup of a stopped VM has read all disks, and waits for SealPoint or CancelBackupJob.
struct DisksRead {
  OpId job;

  CLUSTERD_FIELDS(s.job);
};

// Event: the reply to ThawGuest. A backup with a freeze intent also posts it, with `thawed`, as
// soon as it has that evidence, or knows that it has sent no freeze and will send none.
struct GuestThawed {
  VmId vm;
  // The guest agent has reported `thawed`, and no earlier freeze can still take effect. A domain
  // that is absent here is no evidence, because the guest may have migrated.
  bool thawed = false;
  std::string detail;  // why not

  CLUSTERD_FIELDS(s.vm, s.thawed, s.detail);
};

// Event: a job has ended. Its mover, its capture and its test copy no longer exist.
struct BackupJobEnded {
  OpId job;
  BackupResult result;

  CLUSTERD_FIELDS(s.job, s.result);
};

// Event: no mover of an earlier daemon can still write, and none of its captures is open. The
// adapter keeps trying until that is true.
struct BackupsCleanedUp {
  CLUSTERD_FIELDS();
};

}  // namespace clusterd
