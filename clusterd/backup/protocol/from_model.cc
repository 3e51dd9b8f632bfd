#include "clusterd/backup/protocol/from_model.h"

#include "clusterd/base/text.h"

namespace clusterd::mover {
namespace {

Action repository_action(const RunBackupJob& job) {
  if (job.kind == BackupJobKind::delete_point) return Delete{job.vm.id.str(), job.point};
  if (job.kind == BackupJobKind::prune) {
    Prune prune;
    for (const auto& [vm, keep] : job.retention) prune.keep[vm.str()] = keep;
    prune.now_ms = job.date.ms;
    prune.utc_offsets = job.utc_offsets;
    prune.kept_points.assign(job.kept_points.begin(), job.kept_points.end());
    prune.cluster = job.cluster.str();
    return prune;
  }
  if (job.kind == BackupJobKind::check) {
    // Rounding down reads at least the declared share.
    const std::uint32_t percent = job.repository.declaration.check_percent;
    return Check{job.check_number, percent == 0 ? 0 : std::max(1U, 100 / percent)};
  }
  CLUSTERD_ASSERT(job.kind == BackupJobKind::copy && job.copy_to);
  const CopyMark mark = job.copied.value_or(CopyMark{});
  return Copy{
      repository_of(*job.copy_to), {job.vm.id.str()}, mark.repository_id, mark.until.ms, job.point};
}

}  // namespace

Repository repository_of(const clusterd::Repository& declaration) {
  Repository repository{
      .location = declaration.location,
      .secret_files = declaration.secrets,
      .options = declaration.options,
      .ca_file = declaration.ca_file,
      .bandwidth = std::uint64_t{declaration.bandwidth.value_or(0)} << 20,
      .stall_timeout_ms = static_cast<std::uint64_t>(declaration.stall_timeout.count())};
  repository.password_file = repository.secret_files[kPasswordSecret];
  repository.secret_files.erase(kPasswordSecret);
  return repository;
}

Repository repository_of(const RepositoryAccess& access) {
  Repository repository = repository_of(access.declaration);
  repository.bandwidth = access.bandwidth << 10;
  repository.off_hosts.assign(access.dead_nodes.begin(), access.dead_nodes.end());
  return repository;
}

BackupError error_of(FailureCode code) {
  switch (code) {
    case FailureCode::internal:
      return BackupError::other;
    case FailureCode::cancelled:
      return BackupError::cancelled;
    case FailureCode::died:
      return BackupError::interrupted;
    case FailureCode::secret_unreadable:
      return BackupError::secret_unreadable;
    case FailureCode::wrong_password:
      return BackupError::wrong_password;
    case FailureCode::repository_missing:
      return BackupError::repository_missing;
    case FailureCode::repository_unreachable:
      return BackupError::repository_unreachable;
    case FailureCode::repository_stalled:
      return BackupError::timed_out;
    case FailureCode::repository_full:
      return BackupError::repository_full;
    case FailureCode::repository_locked:
      return BackupError::repository_locked;
    case FailureCode::repository_damaged:
      return BackupError::repository_damaged;
    case FailureCode::point_missing:
      return BackupError::point_not_found;
    case FailureCode::source_failed:
    case FailureCode::target_failed:
      return BackupError::disk_failed;
  }
  return BackupError::other;
}

BackupResult failed_result(const Failure& failure) {
  BackupResult result;
  result.error = error_of(failure.code);
  result.detail = sanitize_line(failure.message, kBackupDetailLimit);
  return result;
}

BackupResult run_repository_job(const RunBackupJob& job, MoverOptions options,
                                const std::function<bool()>& cancelled) {
  const Reply reply = run_request({repository_of(job.repository), repository_action(job)},
                                  std::move(options), cancelled);
  BackupResult result;
  if (const auto* failure = std::get_if<Failure>(&reply)) {
    result = failed_result(*failure);
    result.untouched = failure->removed_nothing;
  }
  if (const auto* removed = std::get_if<Removed>(&reply)) {
    result.points_removed = static_cast<std::uint32_t>(removed->points.size());
    if (job.kind == BackupJobKind::delete_point && !removed->points.empty()) {
      result.point = removed->points.front();
    }
    if (const Point& point = removed->remaining; !point.id.empty()) {
      result.remaining = RemainingPoint{point.id, ClusterTime{point.time_ms},
                                        point.consistency != kCrashConsistent, point.disks};
    }
  }
  if (const auto* copied = std::get_if<Copied>(&reply)) {
    result.copied = CopyMark{copied->target_id, ClusterTime{copied->until_ms}};
  }
  return result;
}

}  // namespace clusterd::mover
