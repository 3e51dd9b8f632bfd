#include "clusterd/engine/data/backup/scans.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/notices/repositories.h"

namespace clusterd {
namespace {

// Counting reads the whole index, unlike the rest of a scan.
constexpr Duration kBlobCountInterval = std::chrono::hours(24);
constexpr std::uint32_t kUnknownRemovals = UINT32_MAX;
constexpr std::size_t kNamedLosses = 10;  // VMs in one notice

using KnownMember = std::optional<KnownPoints> VmBackups::*;

// Returns the member that describes the VM's points in the repository, or nullptr if there is none.
KnownMember known_member(const ClusterState& state, const VmId& vm, const std::string& repository) {
  const BackupPolicy* policy = backup_policy(state, vm);
  if (policy == nullptr) return nullptr;
  if (policy->repository == repository) return &VmBackups::points;
  return copy_target(state.config, *policy) == repository ? &VmBackups::copies : nullptr;
}

bool removes_points(BackupJobKind kind) {
  return kind == BackupJobKind::prune || kind == BackupJobKind::delete_point;
}

// Returns the running prune or deletion of the repository, or nullptr.
const BackupTask* running_removal(const ClusterState& state, const std::string& repository) {
  for (const auto& [id, job] : state.backups.jobs) {
    const BackupTask& task = job.task;
    if (job.run && removes_points(task.kind) && task.repository == repository) return &task;
  }
  return nullptr;
}

struct Losses {
  std::uint64_t points = 0;
  std::uint64_t newest = 0;  // no prune explains the loss of these
  std::vector<VmId> vms;     // those that have lost their newest point come first
};

void record_vm_scan(ClusterState& state, const BackupJob& job, const VmId& vm,
                    const ScannedPoints& found, Losses& losses) {
  const std::string& name = job.task.repository;
  const KnownMember member = known_member(state, vm, name);
  if (member == nullptr || !state.backups.vms.contains(vm)) return;
  VmBackups& record = state.backups.vms.at(vm);
  const KnownPoints before = (record.*member).value_or(KnownPoints{});
  KnownPoints& known =
      (record.*member).emplace(KnownPoints{name, found.count, job.run->since, before.missing});
  std::uint32_t lost = before.count.own - std::min(before.count.own, found.surviving);
  // The server of an append-only repository removes older points, and does not report that.
  if (state.config.repositories.at(name).append_only) {
    const std::uint32_t promised = backup_policy(state, vm)->keep.last;
    lost = std::min(lost, promised - std::min(promised, found.count.own));
  }
  // Another job may have replaced or deleted the expected point while the scan was running.
  const bool is_gone = !found.missing.empty() && found.missing == relied_point(record, name);
  if (is_gone && member == &VmBackups::points) {
    fall_back_to(state, record, found.remaining);
  } else if (is_gone) {
    // Without the mark of the last copy, the next one transfers all points that are missing.
    record.copy.success.reset();
    record.newest_copy.clear();
  }
  // The points that the other site makes of a VM may displace the last one from here.
  if (is_gone && !is_away(state, vm)) {
    known.missing = found.missing;
    lost = std::max(lost, 1U);
    ++losses.newest;
    losses.vms.insert(losses.vms.begin(), vm);
  } else if (lost > 0) {
    losses.vms.push_back(vm);
  }
  losses.points += lost;
}

}  // namespace

std::string relied_point(const VmBackups& record, const std::string& repository) {
  const auto& stored = record.backup.success;
  if (stored && stored->task.repository == repository) return stored->task.point;
  const auto& copied = record.copy.success;
  return copied && copied->task.copy_to == repository ? record.newest_copy : std::string();
}

void prepare_scan(const ClusterState& state, const BackupJob& job, RunBackupJob& request) {
  const std::string& name = job.task.repository;
  for (const auto& [vm, record] : state.backups.vms) {
    const KnownMember member = known_member(state, vm, name);
    if (member == nullptr) continue;
    request.expected[vm] = {relied_point(record, name),
                            (record.*member).value_or(KnownPoints{}).count.until};
  }
  const auto record = state.backups.repositories.find(name);
  if (record == state.backups.repositories.end()) return;
  const auto& counted = record->second.blobs_counted;
  // A prune replaces the files of the index.
  request.count_blobs = running_removal(state, name) == nullptr &&
                        (job.requested || !counted || state.time - *counted >= kBlobCountInterval);
}

std::optional<Notice> record_scan(ClusterState& state, const BackupJob& job,
                                  const RepositoryScan& scan) {
  const std::string& name = job.task.repository;
  if (!state.backups.repositories.contains(name)) return std::nullopt;
  RepositoryState& repository = state.backups.repositories.at(name);
  if (scan.blobs) {
    repository.blobs = *scan.blobs;
    repository.blobs_counted = state.time;
  }
  const BackupTask* removal = running_removal(state, name);
  Losses losses;
  for (const auto& [vm, found] : scan.vms) {
    if (removal == nullptr || removal->vm != vm) record_vm_scan(state, job, vm, found, losses);
  }
  const bool is_pruned = removal != nullptr && !removal->vm;
  const std::uint64_t explained = is_pruned ? kUnknownRemovals : repository.removed;
  // The listing may have preceded a removal that ended after the scan began, so the next scan may
  // find the rest of it.
  const bool overlaps = repository.removed_at >= job.run->since;
  repository.removed = overlaps && losses.points < repository.removed
                           ? repository.removed - static_cast<std::uint32_t>(losses.points)
                           : 0;
  const std::uint64_t vanished =
      std::max(losses.newest, losses.points - std::min(losses.points, explained));
  if (vanished == 0) {
    if (job.requested) repository.loss.reset();
    return std::nullopt;
  }
  repository.loss = PointLoss{repository.loss.value_or(PointLoss{}).points + vanished,
                              losses.vms.front(), state.time};
  std::vector<std::string> names;
  for (const VmId& vm : losses.vms) {
    if (names.size() < kNamedLosses) names.push_back(state.vms.at(vm).name);
    // The next copy then also transfers the older points again.
    auto& copied = state.backups.vms.at(vm).copy.success;
    if (copied && copied->task.copy_to == name) copied->result.copied.reset();
  }
  return notice::backup_points_vanished(name, vanished, names);
}

void record_removals(ClusterState& state, const BackupOutcome& outcome) {
  const auto record = state.backups.repositories.find(outcome.task.repository);
  if (!removes_points(outcome.task.kind) || record == state.backups.repositories.end()) return;
  if (outcome.result.untouched) return;
  // Any other job that has failed may have removed points before.
  std::uint64_t removed = 1;
  if (outcome.task.kind == BackupJobKind::prune) {
    removed = outcome.result.error ? kUnknownRemovals : outcome.result.points_removed;
  }
  record->second.removed = static_cast<std::uint32_t>(
      std::min<std::uint64_t>(record->second.removed + removed, kUnknownRemovals));
  record->second.removed_at = state.time;
}

void fall_back_to(const ClusterState& state, VmBackups& record,
                  const std::optional<RemainingPoint>& remaining) {
  const BackupOutcome gone = *record.backup.success;
  if (!remaining) {
    record.backup.success.reset();
    record.since = state.time;
    return;
  }
  const ClusterTime taken =
      std::clamp(remaining->time + -calendar_offset(state), ClusterTime{}, gone.started);
  record.backup.success = BackupOutcome{
      .task = {BackupJobKind::backup, gone.task.vm, gone.task.repository, {}, remaining->id},
      .started = taken,
      .ended = taken,
      .result = {
          .point = remaining->id, .quiesced = remaining->quiesced, .disks = remaining->disks}};
  // The remaining point is no better than the one that is gone, so the alarm stays.
  record.backup.success->result.difference = gone.result.difference;
  // The copy of the point that is gone has included all earlier ones.
  auto& copied = record.copy.success;
  if (copied && copied->task.point == gone.task.point) copied->task.point = remaining->id;
}

}  // namespace clusterd
