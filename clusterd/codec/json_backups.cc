#include "clusterd/codec/json_backups.h"

#include <nlohmann/json.hpp>

#include "clusterd/base/rfc3339.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/codec/json_nullable.h"

namespace clusterd {
namespace {

using nlohmann::ordered_json;

ordered_json backup_result_json(const BackupResult& result) {
  ordered_json checks = ordered_json::array();
  for (const TestedCheck& check : result.checks) {
    checks.push_back({{"name", check.name},
                      {"result", yaml_value(check.outcome)},
                      {"detail", nullable(check.detail)}});
  }
  return {{"error", nullable(result.error)},
          {"detail", nullable(result.detail)},
          {"point", nullable(result.point)},
          {"bytes_read", result.bytes_read},
          {"bytes_written", result.bytes_written},
          {"quiesced", result.quiesced},
          {"frozen_ms", result.frozen_for.count()},
          {"full_read", nullable(result.full_read)},
          {"points_removed", result.points_removed},
          {"healthy_after_ms", nullable(result.healthy_after)},
          {"checks", std::move(checks)}};
}

ordered_json backup_job_json(const BackupJobReport& job) {
  return {{"id", job.id},
          {"kind", yaml_value(job.kind)},
          {"vm", nullable(job.vm)},
          {"repository", job.repository},
          {"copy_to", nullable(job.copy_to)},
          {"state", yaml_value(job.state)},
          {"node", nullable(job.node)},
          {"since", format_time(job.since)},
          {"ended", nullable(job.ended)},
          {"reason", notice_json(job.reason)},
          {"progress", {{"done", job.progress.done}, {"total", job.progress.total}}},
          {"result", job.result ? backup_result_json(*job.result) : ordered_json()}};
}

ordered_json backup_jobs_json(const std::vector<BackupJobReport>& jobs) {
  ordered_json all = ordered_json::array();
  for (const BackupJobReport& job : jobs) all.push_back(backup_job_json(job));
  return all;
}

ordered_json backup_series_json(const BackupSeriesReport& series) {
  return {{"state", yaml_value(series.state)},
          {"reason", notice_json(series.reason)},
          {"deadline", nullable(series.deadline)},
          {"failures", series.failures},
          {"success", series.success ? backup_job_json(*series.success) : ordered_json()},
          {"failure", series.failure ? backup_job_json(*series.failure) : ordered_json()}};
}

}  // namespace

ordered_json backups_json(const BackupReport& report) {
  ordered_json vms = ordered_json::array();
  for (const VmBackupReport& vm : report.vms) {
    vms.push_back({{"name", vm.name},
                   {"repository", nullable(vm.repository)},
                   {"copy_to", nullable(vm.copy_to)},
                   {"backup", backup_series_json(vm.backup)},
                   {"test", backup_series_json(vm.test)},
                   {"copy", backup_series_json(vm.copy)},
                   {"next", nullable(vm.next)},
                   {"frozen_since", nullable(vm.frozen_since)},
                   {"totals",
                    {{"backups", vm.totals.backups},
                     {"failures", vm.totals.failures},
                     {"full_reads", vm.totals.full_reads},
                     {"bytes_read", vm.totals.bytes_read},
                     {"bytes_written", vm.totals.bytes_written}}}});
  }
  ordered_json repositories = ordered_json::array();
  for (const RepositoryReport& repository : report.repositories) {
    repositories.push_back({{"name", repository.name},
                            {"prune", backup_series_json(repository.prune)},
                            {"check", backup_series_json(repository.check)}});
  }
  return {{"vms", std::move(vms)},
          {"repositories", std::move(repositories)},
          {"jobs", backup_jobs_json(report.jobs)},
          {"finished", backup_jobs_json(report.finished)}};
}

}  // namespace clusterd
