#include "clusterd/engine/admin/status/repository_status.h"

#include "clusterd/engine/data/backup/job_memory.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/api/free_space.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/repositories.h"

namespace clusterd {
namespace {

void report_repository_nodes(const ClusterState& state, const RepositoryState& record,
                             RepositoryReport& report) {
  // The nodes usually share the file system, so one notice about it is enough.
  std::optional<Notice> space;
  std::optional<Notice> sharing;
  for (const auto& [id, node] : state.nodes) {
    if (synced_member(state, id) == nullptr || is_quorum_node(state, id)) continue;
    const auto found = record.nodes.find(id);
    if (found == record.nodes.end()) {
      report.nodes.push_back({node.name});
      continue;
    }
    const RepositoryCheck& check = found->second;
    report.nodes.push_back(
        {node.name, !check.error, check.error, check.free_bytes, check.total_bytes});
    if (check.error) {
      report.alarms.push_back(notice::alarm_repository_unusable(
          report.name, node.name, yaml_value(*check.error), check.detail));
    }
    if (!space && is_space_low(check.free_bytes, check.total_bytes)) {
      space = notice::alarm_repository_space_low(report.name, node.name, Bytes{check.free_bytes},
                                                 Bytes{check.total_bytes});
    }
    if (!sharing && check.shares_with && state.vms.contains(*check.shares_with)) {
      sharing = notice::repository_shares_storage(report.name,
                                                  state.vms.at(*check.shares_with).name, node.name);
    }
  }
  if (space) report.alarms.push_back(*space);
  if (sharing) report.warnings.push_back(*sharing);
}

}  // namespace

void report_repository_condition(const ClusterState& state, const RepositoryState& record,
                                 RepositoryReport& report) {
  if (record.damage) report.alarms.push_back(notice::alarm_repository_damaged(report.name));
  if (const auto& loss = record.loss) {
    report.alarms.push_back(notice::alarm_points_lost(report.name, loss->points,
                                                      subject_of(state, {.vm = loss->vm}),
                                                      date_of(state, loss->noticed)));
  }
  report_repository_nodes(state, record, report);
  if (record.blobs_counted) report.blobs = record.blobs;
  const bool is_pruned = !state.config.repositories.at(report.name).append_only;
  const BackupJobKind largest = is_pruned ? BackupJobKind::prune : BackupJobKind::check;
  report.job_memory = job_memory(state, {largest, std::nullopt, report.name});
  const std::uint64_t allowed = state.config.cluster.backup_memory_per_node;
  if (report.job_memory > allowed) {
    report.alarms.push_back(notice::alarm_repository_too_large(
        report.name, record.blobs, Bytes{report.job_memory}, Bytes{allowed}));
  }
}

}  // namespace clusterd
