#include "clusterd/backup/repository_scan.h"

#include <chrono>
#include <map>

#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/model/data/point_scan.h"

namespace clusterd::backup {
namespace {

constexpr std::chrono::seconds kRepositoryCheckTimeout{60};

BackupResult scan_once(const RunBackupJob& job, const mover::MoverOptions& options,
                       const std::function<bool()>& cancelled) {
  const mover::Repository repository = mover::repository_of(job.repository);
  const auto listed = mover::run_mover(repository, mover::List{}, options, cancelled);
  if (const auto* failure = std::get_if<mover::Failure>(&listed))
    return mover::failed_result(*failure);
  const mover::Points& points = std::get<mover::Points>(listed);
  if (!points.unreadable.empty()) {
    return mover::failed_result({mover::FailureCode::repository_damaged, points.unreadable});
  }
  std::map<std::string, std::vector<ListedPoint>> by_vm;
  const std::string cluster = job.cluster.str();
  for (const mover::Point& point : points.points) {
    by_vm[point.vm].push_back({{point.id, ClusterTime{point.time_ms},
                                point.consistency != mover::kCrashConsistent, point.disks},
                               ClusterTime{point.order != 0 ? point.order : point.time_ms},
                               point.cluster == cluster});
  }
  BackupResult result;
  for (const auto& [vm, expected] : job.expected) {
    result.scan.vms[vm] = compare_points(expected, by_vm[vm.str()]);
  }
  if (!job.count_blobs) return result;
  const auto counted = mover::run_mover(repository, mover::CountBlobs{}, options, cancelled);
  if (const auto* failure = std::get_if<mover::Failure>(&counted))
    return mover::failed_result(*failure);
  result.scan.blobs = std::get<mover::BlobCount>(counted).blobs;
  return result;
}

}  // namespace

BackupResult run_scan(const RunBackupJob& job, const mover::MoverOptions& options,
                      const std::function<bool()>& cancelled) {
  const BackupResult result = scan_once(job, options, cancelled);
  // A scan takes no lock, so a prune can remove a file that restic has just listed.
  return result.error == BackupError::repository_damaged ? scan_once(job, options, cancelled)
                                                         : result;
}

RepositoryChecked check_repository(const CheckRepository& request,
                                   const std::function<bool()>& stopping) {
  const auto deadline = std::chrono::steady_clock::now() + kRepositoryCheckTimeout;
  const auto is_over = [&] { return stopping() || std::chrono::steady_clock::now() > deadline; };
  const auto outcome =
      mover::run_mover(mover::repository_of(request.declaration),
                       mover::CheckAccess{request.known_inputs.value}, {}, is_over);
  if (const auto* failure = std::get_if<mover::Failure>(&outcome)) {
    if (is_over())
      return {request.name, {BackupError::timed_out, "the repository does not respond"}};
    return {request.name, {mover::error_of(failure->code), failure->message}};
  }
  const mover::AccessChecked& checked = std::get<mover::AccessChecked>(outcome);
  RepositoryChecked event{
      request.name,
      {std::nullopt, checked.wrong_password, checked.free_bytes, checked.total_bytes},
      Digest(checked.inputs),
      {checked.file_systems.begin(), checked.file_systems.end()}};
  if (!checked.wrong_password.empty()) event.check.error = BackupError::wrong_password;
  return event;
}

}  // namespace clusterd::backup
