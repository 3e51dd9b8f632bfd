// `clusterctl backup status`.
#include "clusterd/ctl/backup/backup_status.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/task_title.h"

namespace clusterd::ctl {
namespace {

// Returns the time from `then` until `now`, in whole seconds.
Duration elapsed_since(ClusterTime then, ClusterTime now) {
  return std::chrono::floor<std::chrono::seconds>(now - then);
}

std::string format_age(const BackupJobReport& job, ClusterTime now) {
  return format_duration(elapsed_since(job.since, now)) + " ago";
}

// Returns, for example, "ok, 3 h 5 min ago". After a failure, the time is that of the failure.
std::string format_series(const BackupSeriesReport& series, ClusterTime now) {
  const bool has_failed = series.failure && series.state != BackupStatus::ok;
  const auto& latest = has_failed ? series.failure : series.success;
  if (!latest) return text_of(series.state);
  if (series.state == BackupStatus::off) return "off, succeeded " + format_age(*latest, now);
  const bool is_data_only = latest->automatic && !has_failed && latest->result->checks.empty();
  return text_of(series.state) + (is_data_only ? " (data only), " : ", ") +
         format_age(*latest, now);
}

std::string format_backup_problems(const BackupReport& backups, ClusterTime now, bool colour) {
  std::string errors;
  std::string warnings;
  const auto add = [&](bool severe, const Notice& problem) {
    (severe ? errors : warnings) += fmt::format(
        "{}: {}\n",
        colourize(severe ? "Alarm" : "Warning", severe ? Colour::red : Colour::yellow, colour),
        render(problem));
  };
  const auto add_series = [&](const BackupSeriesReport& series) {
    using enum BackupStatus;
    if (series.reason)
      add(series.state <= failing || *series.reason == notice::alarm_backup_incomplete,
          *series.reason);
  };
  for (const VmBackupReport& vm : backups.vms) {
    if (vm.frozen_since) {
      add(true, notice::backup_guest_frozen(vm.name, elapsed_since(*vm.frozen_since, now)));
    }
    for (const auto* series : {&vm.backup, &vm.test, &vm.copy}) add_series(*series);
    const auto& point = vm.backup.success;
    if (!point || !point->result || point->result->detail.empty()) continue;
    add(false, point->result->quiesced
                   ? notice::backup_not_copy_only(vm.name, point->result->detail)
                   : notice::backup_not_quiesced(vm.name, point->result->detail));
  }
  for (const RepositoryReport& repository : backups.repositories) {
    for (const auto* series : {&repository.check, &repository.prune, &repository.scan})
      add_series(*series);
    for (const Notice& alarm : repository.alarms) add(true, alarm);
    for (const Notice& warning : repository.warnings) add(false, warning);
  }
  return errors.empty() && warnings.empty() ? "" : errors + warnings + "\n";
}

// Returns, for example, "14 (5 min ago)".
std::string format_point_count(const std::optional<PointsReport>& points, ClusterTime now) {
  if (!points) return "-";
  return fmt::format("{} ({} ago)", points->count,
                     format_duration(elapsed_since(points->verified, now)));
}

std::string format_repositories(const std::vector<RepositoryReport>& repositories,
                                ClusterTime now) {
  Table table({"REPOSITORY", "USABLE ON", "FREE", "JOB MEMORY", "SCAN", "CHECK", "PRUNE"});
  for (const RepositoryReport& one : repositories) {
    std::size_t usable = 0;
    std::optional<std::uint64_t> space;
    for (const RepositoryNodeReport& node : one.nodes) {
      if (node.usable.value_or(false)) ++usable;
      if (node.total_bytes != 0) space = std::min(node.free_bytes, space.value_or(UINT64_MAX));
    }
    table.add({one.name, fmt::format("{} of {}", usable, count_of(one.nodes.size(), "node")),
               space ? format_size(*space) : "-", one.blobs ? format_size(one.job_memory) : "-",
               format_series(one.scan, now), format_series(one.check, now),
               format_series(one.prune, now)});
  }
  return table.empty() ? "" : "\n" + table.str();
}

std::string format_backup_vms(const std::vector<VmBackupReport>& vms, ClusterTime now) {
  Table table({"VM", "BACKUP", "NEWEST POINT", "NEXT", "REPOSITORY", "POINTS", "RESTORE TEST",
               "COPY", "COPIES"});
  for (const VmBackupReport& vm : vms) {
    std::string next = "-";
    if (vm.next) {
      const Duration remaining = -elapsed_since(*vm.next, now);
      next = remaining > Duration(0) ? "in " + format_duration(remaining) : "due";
    }
    table.add({vm.name, text_of(vm.backup.state),
               vm.backup.success ? format_age(*vm.backup.success, now) : "none", next,
               or_dash(vm.repository), format_point_count(vm.points, now),
               format_series(vm.test, now), format_series(vm.copy, now),
               format_point_count(vm.copies, now)});
  }
  return table.empty() ? "No VMs are declared\n" : table.str();
}

std::string format_job_detail(const BackupJobReport& job) {
  if (job.reason) return render(*job.reason);
  if (!job.result) {
    const auto [done, total] = job.progress;
    return total == 0 ? "" : format_progress("of " + format_size(total), done, total, 60);
  }
  const BackupResult& result = *job.result;
  const std::string read_back =
      result.read_back ? fmt::format(", {} of {} read back", format_size(result.read_back->bytes),
                                     format_size(result.read_back->total))
                       : "";
  if (job.kind != BackupJobKind::backup) return result.point + read_back;
  return fmt::format("{}: {} read, {} added{}{}", result.point, format_size(result.bytes_read),
                     format_size(result.bytes_written), read_back,
                     result.full_read ? ", full read (" + text_of(*result.full_read) + ")" : "");
}

// Returns a table with a leading empty line, or nothing if there are no jobs.
std::string format_backup_jobs(const std::vector<BackupJobReport>& jobs, ClusterTime now) {
  Table table({"JOB", "KIND", "VM", "REPOSITORY", "STATE", "NODE", "SINCE", "DETAIL"});
  for (const BackupJobReport& job : jobs) {
    table.add({job.id, task_title(yaml_value(job.kind)), or_dash(job.vm), job.repository,
               text_of(job.state), or_dash(job.node), format_age(job, now),
               format_job_detail(job)});
  }
  return table.empty() ? "" : "\n" + table.str();
}

// Removes everything that concerns neither the VM nor its repositories.
void keep_backups_of(BackupReport& backups, const std::set<std::string>& vms) {
  std::erase_if(backups.vms, [&](const VmBackupReport& vm) { return !vms.contains(vm.name); });
  std::set<std::string> used;
  for (const VmBackupReport& vm : backups.vms) used.insert({vm.repository, vm.copy_to});
  std::erase_if(backups.repositories,
                [&](const RepositoryReport& one) { return !used.contains(one.name); });
  for (auto* jobs : {&backups.jobs, &backups.finished}) {
    std::erase_if(*jobs, [&](const BackupJobReport& job) { return !vms.contains(job.vm); });
  }
}

int show_backup_status(const Options& options, const std::string& name,
                       const std::set<std::string>& selected) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& status = std::get<StatusReport>(fetched);
  BackupReport backups = status.backups;
  if (!selected.empty()) keep_backups_of(backups, selected);
  std::string details;
  if (!name.empty() && std::ranges::count(status.vms, name, &VmReport::name) == 0) {
    return reject(options, notice::unknown_vm(name));
  }
  if (!name.empty() && !backups.repositories.empty()) {
    const auto vm = std::ranges::find(status.backups.vms, name, &VmBackupReport::name);
    if (vm == status.backups.vms.end()) return reject(options, notice::unknown_vm(name));
    keep_backups_of(backups, {name});
    details = format_backup_jobs(backups.finished, status.time);
    const auto& latest = vm->test.failure ? vm->test.failure : vm->test.success;
    if (const std::string checks = latest ? format_test_checks(*latest) : ""; !checks.empty()) {
      details += fmt::format("\nLatest restore test (job {}):\n{}", latest->id, checks);
    }
  }
  if (options.json) {
    print_json(json_of(backups));
    return 0;
  }
  print_text(format_backups(backups, status.time, options.terminal) + details);
  return 0;
}

}  // namespace

std::string format_backups(const BackupReport& backups, ClusterTime now, bool colour) {
  if (backups.vms.empty() && backups.repositories.empty()) {
    return "No repository is declared, so no VM is backed up\n";
  }
  return format_backup_problems(backups, now, colour) + format_backup_vms(backups.vms, now) +
         format_repositories(backups.repositories, now) + format_backup_jobs(backups.jobs, now);
}

std::string format_backup_summary(const StatusReport& status, bool colour) {
  if (status.backups.repositories.empty()) return "";
  if (!status.synced) return "Backups: unknown. See `clusterctl backup status`\n";
  std::size_t current = 0;
  std::map<BackupStatus, std::size_t> others;
  for (const VmBackupReport& vm : status.backups.vms) {
    ++(is_backed_up(vm) ? current : others[vm.backup.state]);
  }
  std::string text;
  std::size_t remaining = status.backups.vms.size();
  const auto add = [&](std::size_t count, const char* condition, bool warns = false) {
    if (count == 0) return;
    remaining -= count;
    add_to_list(
        text, colourize(count_of(count, "VM") + " " + condition, Colour::yellow, colour && warns));
  };
  add(current, "backed up on schedule");
  add(others[BackupStatus::pending], "waiting for a scheduled backup");
  add(others[BackupStatus::off], "without scheduled backups");
  add(others[BackupStatus::no_policy], "without a backup policy", true);
  add(others[BackupStatus::unknown], "with unverified backups", true);
  add(remaining, "without a current backup", true);
  if (const std::size_t jobs = status.backups.jobs.size(); jobs > 0) {
    add_to_list(text, count_of(jobs, "job") + " open");
  }
  return text.empty() ? "" : "Backups: " + text + ". See `clusterctl backup status`\n";
}

std::string format_test_checks(const BackupJobReport& job) {
  if (!job.result) return "";
  Table table({"CHECK", "RESULT", "DETAIL"});
  for (const TestedCheck& check : job.result->checks) {
    table.add({check.name, text_of(check.outcome), check.detail});
  }
  return table.empty() ? "" : table.str();
}

Command backup_status_command() {
  static std::string vm;
  static std::set<std::string> selected;
  return with_vm_selector(
      {"status",
       "Show the newest backup and restore test of each VM, and the open jobs",
       {{"vm", &vm, "Show only this VM, with its recent jobs"}},
       [](const Options& options) { return show_backup_status(options, vm, selected); }},
      {.name = "vm", .take_all = names_into(selected)});
}

}  // namespace clusterd::ctl
