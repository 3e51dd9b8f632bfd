#include "clusterd/web/view_points.h"

#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/text.h"
#include "clusterd/model/api/backup_report.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/data/backup.h"

namespace clusterd::web {
namespace {

// A job that has failed may have done a part of its work.
bool may_change_points(const BackupJobReport& job, const std::string& vm,
                       const std::string& repository) {
  const std::string& written = job.kind == BackupJobKind::copy ? job.copy_to : job.repository;
  if (written != repository) return false;
  if (job.kind == BackupJobKind::prune) return true;
  return job.vm == vm && (job.kind == BackupJobKind::backup || job.kind == BackupJobKind::copy ||
                          job.kind == BackupJobKind::delete_point);
}

// Returns a text that changes with the points of `vm` in `repository`.
std::string point_history(const BackupReport& backups, const VmBackupReport& vm,
                          const RepositoryReport& repository) {
  std::string history;
  const auto add_job = [&](const BackupJobReport& job) {
    if (may_change_points(job, vm.name, repository.name)) add_to_list(history, job.id);
  };
  // A series keeps its job after that has left the list of the finished ones.
  for (const BackupSeriesReport* series : {&vm.backup, &vm.copy, &repository.prune}) {
    if (series->success) add_job(*series->success);
  }
  for (const BackupJobReport& job : backups.finished) add_job(job);
  // A scan finds what another program has added or removed.
  const auto add_count = [&](const std::string& name, const std::optional<PointsReport>& points) {
    if (name == repository.name && points) add_to_list(history, std::to_string(points->count));
  };
  add_count(vm.repository, vm.points);
  add_count(vm.copy_to, vm.copies);
  return history;
}

}  // namespace

std::string point_listings(const StatusReport& status, const std::string& vm) {
  const BackupReport& backups = status.backups;
  const auto found = std::ranges::lower_bound(backups.vms, vm, {}, &VmBackupReport::name);
  if (found == backups.vms.end() || found->name != vm) return "";
  std::string listings;
  for (const RepositoryReport& repository : backups.repositories) {
    // A new configuration may give a repository another location.
    const Digest version = digest_of(
        fmt::format("{} {}", status.config_version, point_history(backups, *found, repository)));
    add_to_list(listings, fmt::format("{}:{:x}", repository.name, version.value), " ");
  }
  return listings;
}

}  // namespace clusterd::web
