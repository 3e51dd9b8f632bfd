#include "clusterd/adapters/metrics/backup_families.h"

#include <chrono>
#include <map>

#include "clusterd/adapters/metrics/families.h"

namespace clusterd::metrics {
namespace {

using prometheus::MetricFamily;
using prometheus::MetricType;

double in_seconds(Duration span) {
  return std::chrono::duration<double>(span).count();
}

void add_backup_series(std::vector<MetricFamily>& page, const BackupReport& report) {
  MetricFamily states =
      family("clusterd_backup_state", "Condition of each kind of backup job; always 1.",
             MetricType::Gauge);
  MetricFamily times =
      family("clusterd_backup_last_success_timestamp_seconds",
             "Start of the latest job that fully succeeded, as Unix time.", MetricType::Gauge);
  MetricFamily durations =
      family("clusterd_backup_last_duration_seconds", "Duration of that job.", MetricType::Gauge);
  MetricFamily failures =
      family("clusterd_backup_consecutive_failures",
             "Number of failed jobs since the last success.", MetricType::Gauge);
  const auto add = [&](std::string_view kind, std::string_view vm, std::string_view repository,
                       const BackupSeriesReport& series) {
    if (series.state == BackupStatus::off && !series.success && kind != "backup") return;
    const auto add_with = [&](MetricFamily& to, const char* label, std::string_view text,
                              double value) {
      add_gauge(to, {{"kind", kind}, {"vm", vm}, {"repository", repository}, {label, text}}, value);
    };
    add_with(states, "state", yaml_value(series.state), 1);
    if (const auto& failed = series.failure) {
      add_with(failures, "error", yaml_value(failed->result->error.value_or(BackupError::other)),
               series.failures);
    }
    const auto& last = series.success;
    if (!last || last->state != BackupJobStatus::succeeded) return;
    const LabelList labels = {{"kind", kind}, {"vm", vm}, {"repository", repository}};
    add_gauge(times, labels, in_seconds(last->since - ClusterTime{}));
    add_gauge(durations, labels, in_seconds(*last->ended - last->since));
  };
  for (const VmBackupReport& vm : report.vms) {
    add("backup", vm.name, vm.repository, vm.backup);
    add("test", vm.name, vm.repository, vm.test);
    add("copy", vm.name, vm.copy_to, vm.copy);
  }
  for (const RepositoryReport& repository : report.repositories) {
    add("prune", "", repository.name, repository.prune);
    add("check", "", repository.name, repository.check);
    add("scan", "", repository.name, repository.scan);
  }
  for (MetricFamily* each : {&states, &times, &durations, &failures}) {
    page.push_back(std::move(*each));
  }
}

void add_backup_captures(std::vector<MetricFamily>& page, const BackupReport& report) {
  MetricFamily freeze = family("clusterd_backup_freeze_duration_seconds",
                               "Time for which the guest was frozen for its newest restore point.",
                               MetricType::Gauge);
  MetricFamily full =
      family("clusterd_backup_full_read", "Why the newest backup read a disk in full; always 1.",
             MetricType::Gauge);
  for (const VmBackupReport& vm : report.vms) {
    if (!vm.backup.success || vm.repository.empty()) continue;
    const BackupResult& result = *vm.backup.success->result;
    add_gauge(freeze, {{"vm", vm.name}}, in_seconds(result.frozen_for));
    if (!result.full_read) continue;
    add_gauge(full, {{"vm", vm.name}, {"reason", yaml_value(*result.full_read)}}, 1);
  }
  for (MetricFamily* each : {&freeze, &full}) page.push_back(std::move(*each));
}

void add_backup_totals(std::vector<MetricFamily>& page, const BackupReport& report) {
  const auto add = [&](const char* name, const char* help, std::uint64_t BackupTotals::*total) {
    MetricFamily& counts = page.emplace_back(family(name, help, MetricType::Counter));
    for (const VmBackupReport& vm : report.vms) {
      if (vm.repository.empty()) continue;
      add_series(counts, {{"vm", vm.name}}).counter.value = static_cast<double>(vm.totals.*total);
    }
  };
  add("clusterd_backup_points_total", "Number of restore points stored.", &BackupTotals::backups);
  add("clusterd_backup_failures_total", "Number of failed backups.", &BackupTotals::failures);
  add("clusterd_backup_full_reads_total", "Number of backups that read a disk in full.",
      &BackupTotals::full_reads);
  add("clusterd_backup_read_bytes_total", "Data that backups read from the VM's disks.",
      &BackupTotals::bytes_read);
  add("clusterd_backup_added_bytes_total", "Data that backups added to the repository.",
      &BackupTotals::bytes_written);
}

void add_backup_jobs(std::vector<MetricFamily>& page, const BackupReport& report) {
  std::map<std::pair<std::string_view, bool>, double> counts;  // by repository, and whether queued
  for (const RepositoryReport& repository : report.repositories) {
    for (const bool queued : {false, true}) counts[{repository.name, queued}] = 0;
  }
  for (const BackupJobReport& job : report.jobs) {
    ++counts[{job.repository, job.state == BackupJobStatus::queued}];
  }
  MetricFamily& jobs = page.emplace_back(
      family("clusterd_backup_jobs", "Number of open jobs of the repository.", MetricType::Gauge));
  for (const auto& [key, count] : counts) {
    add_gauge(jobs, {{"repository", key.first}, {"state", key.second ? "queued" : "running"}},
              count);
  }
}

void add_scanned_points(std::vector<MetricFamily>& page, const BackupReport& report) {
  MetricFamily counts =
      family("clusterd_backup_restore_points",
             "Number of the VM's points that the last scan found.", MetricType::Gauge);
  MetricFamily times = family("clusterd_backup_points_verified_timestamp_seconds",
                              "Start of that scan, as Unix time.", MetricType::Gauge);
  const auto add = [&](std::string_view vm, std::string_view repository,
                       const std::optional<PointsReport>& points) {
    if (!points) return;
    const LabelList labels = {{"vm", vm}, {"repository", repository}};
    add_gauge(counts, labels, points->count);
    add_gauge(times, labels, in_seconds(points->verified - ClusterTime{}));
  };
  for (const VmBackupReport& vm : report.vms) {
    add(vm.name, vm.repository, vm.points);
    add(vm.name, vm.copy_to, vm.copies);
  }
  for (MetricFamily* each : {&counts, &times}) page.push_back(std::move(*each));
}

void add_repository_conditions(std::vector<MetricFamily>& page, const BackupReport& report) {
  MetricFamily usable = family("clusterd_backup_repository_usable",
                               "1 if the node can use the repository.", MetricType::Gauge);
  MetricFamily space = family("clusterd_backup_repository_free_bytes",
                              "Free space of the repository on the node.", MetricType::Gauge);
  MetricFamily blobs = family("clusterd_backup_repository_blobs",
                              "Number of blobs in the repository's index.", MetricType::Gauge);
  MetricFamily memory = family("clusterd_backup_repository_job_memory_bytes",
                               "Estimated memory of its largest job.", MetricType::Gauge);
  for (const RepositoryReport& repository : report.repositories) {
    for (const RepositoryNodeReport& node : repository.nodes) {
      const LabelList labels = {{"repository", repository.name}, {"node", node.name}};
      if (node.usable) add_gauge(usable, labels, *node.usable ? 1 : 0);
      if (node.total_bytes != 0) add_gauge(space, labels, static_cast<double>(node.free_bytes));
    }
    if (!repository.blobs) continue;
    const LabelList labels = {{"repository", repository.name}};
    add_gauge(blobs, labels, static_cast<double>(*repository.blobs));
    add_gauge(memory, labels, static_cast<double>(repository.job_memory));
  }
  for (MetricFamily* each : {&usable, &space, &blobs, &memory}) page.push_back(std::move(*each));
}

}  // namespace

void add_backup_families(std::vector<MetricFamily>& page, const BackupReport& report) {
  add_backup_series(page, report);
  add_backup_captures(page, report);
  add_backup_totals(page, report);
  add_backup_jobs(page, report);
  add_scanned_points(page, report);
  add_repository_conditions(page, report);
}

}  // namespace clusterd::metrics
