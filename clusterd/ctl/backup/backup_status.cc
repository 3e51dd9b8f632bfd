// `clusterctl backup status`.
#include "clusterd/ctl/backup/backup_status.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/model/api/backup_report.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {
namespace {

// Returns the time from the one at `key` until `now`, in whole seconds.
Duration elapsed_since(const Json& object, const char* key, ClusterTime now) {
  const ClusterTime then = parse_time(field(object, key)).value_or(now);
  return std::chrono::floor<std::chrono::seconds>(now - then);
}

std::string format_age(const Json& job, ClusterTime now) {
  return format_duration(elapsed_since(job, "since", now)) + " ago";
}

// Returns, for example, "ok, 3 h 5 min ago". After a failure, the time is that of the failure.
std::string format_series(const Json& series, ClusterTime now) {
  const Json& latest = series.at(series.at("failure").is_null() ? "success" : "failure");
  if (latest.is_null()) return field(series, "state");
  if (series.at("state") == yaml_value(BackupStatus::off)) {
    return "off, succeeded " + format_age(latest, now);
  }
  return field(series, "state") + ", " + format_age(latest, now);
}

std::string format_backup_problems(const Json& backups, ClusterTime now, bool colour) {
  std::string errors;
  std::string warnings;
  const auto add = [&](bool severe, const std::string& text) {
    (severe ? errors : warnings) += fmt::format(
        "{}: {}\n",
        colourize(severe ? "Alarm" : "Warning", severe ? Colour::red : Colour::yellow, colour),
        text);
  };
  const auto add_series = [&](const Json& series) {
    if (series.at("reason").is_null()) return;
    const Json& state = series.at("state");
    add(state == yaml_value(BackupStatus::overdue) || state == yaml_value(BackupStatus::failing),
        field(series, "reason"));
  };
  for (const Json& vm : backups.at("vms")) {
    const std::string name = field(vm, "name");
    if (!vm.at("frozen_since").is_null()) {
      add(true, render(notice::backup_guest_frozen(name, elapsed_since(vm, "frozen_since", now))));
    }
    for (const char* kind : {"backup", "test", "copy"}) add_series(vm.at(kind));
    const Json& point = vm.at("backup").at("success");
    if (point.is_null() || point.at("result").at("quiesced").get<bool>()) continue;
    const std::string why = field(point.at("result"), "detail");
    if (!why.empty()) add(false, render(notice::backup_not_quiesced(name, why)));
  }
  for (const Json& repository : backups.at("repositories")) {
    for (const char* kind : {"check", "prune"}) add_series(repository.at(kind));
  }
  return errors.empty() && warnings.empty() ? "" : errors + warnings + "\n";
}

std::string format_backup_vms(const Json& vms, ClusterTime now) {
  Table table({"VM", "BACKUP", "NEWEST POINT", "NEXT", "REPOSITORY", "RESTORE TEST", "COPY"});
  for (const Json& vm : vms) {
    const Json& point = vm.at("backup").at("success");
    std::string next = "-";
    if (!vm.at("next").is_null()) {
      const Duration remaining = -elapsed_since(vm, "next", now);
      next = remaining > Duration(0) ? "in " + format_duration(remaining) : "due";
    }
    table.add({field(vm, "name"), field(vm.at("backup"), "state"),
               point.is_null() ? "none" : format_age(point, now), next,
               field(vm, "repository", "-"), format_series(vm.at("test"), now),
               format_series(vm.at("copy"), now)});
  }
  return table.empty() ? "No VMs are declared\n" : table.str();
}

std::string format_job_detail(const Json& job) {
  if (!job.at("reason").is_null()) return field(job, "reason");
  const Json& result = job.at("result");
  if (result.is_null()) {
    const auto total = job.at("progress").at("total").get<std::uint64_t>();
    const auto done = job.at("progress").at("done").get<std::uint64_t>();
    return total == 0 ? "" : format_progress("of " + format_size(total), done, total, 60);
  }
  if (job.at("kind") != yaml_value(BackupJobKind::backup)) return field(result, "point");
  const std::string full_read = field(result, "full_read");
  return fmt::format("{}: {} read, {} added{}", field(result, "point"),
                     format_size(result.at("bytes_read").get<std::uint64_t>()),
                     format_size(result.at("bytes_written").get<std::uint64_t>()),
                     full_read.empty() ? "" : ", full read (" + full_read + ")");
}

// Returns a table with a leading empty line, or nothing if there are no jobs.
std::string format_backup_jobs(const Json& jobs, ClusterTime now) {
  Table table({"JOB", "KIND", "VM", "REPOSITORY", "STATE", "NODE", "SINCE", "DETAIL"});
  for (const Json& job : jobs) {
    table.add({field(job, "id"), field(job, "kind"), field(job, "vm", "-"),
               field(job, "repository"), field(job, "state"), field(job, "node", "-"),
               format_age(job, now), format_job_detail(job)});
  }
  return table.empty() ? "" : "\n" + table.str();
}

// Removes everything that concerns neither the VM nor its repositories.
void keep_backups_of(Json& backups, const Json& vm) {
  const auto keep = [&](const char* list, const auto& wanted) {
    auto& items = backups.at(list).get_ref<Json::array_t&>();
    std::erase_if(items, [&](const Json& item) { return !wanted(item); });
  };
  keep("vms", [&](const Json& other) { return other.at("name") == vm.at("name"); });
  keep("repositories", [&](const Json& repository) {
    return repository.at("name") == vm.at("repository") ||
           repository.at("name") == vm.at("copy_to");
  });
  for (const char* list : {"jobs", "finished"}) {
    keep(list, [&](const Json& job) { return job.at("vm") == vm.at("name"); });
  }
}

int show_backup_status(const Options& options, const std::string& name) {
  const ControlReply reply = send_request(options, GetStatus{});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  const Json status = Json::parse(reply.payload);
  Json backups = status.at("backups");
  std::string details;
  const ClusterTime now = parse_time(field(status.at("cluster"), "time")).value_or(ClusterTime{});
  const auto is_named = [&](const Json& one) { return one.at("name") == name; };
  if (!name.empty() && std::none_of(status.at("vms").begin(), status.at("vms").end(), is_named)) {
    return reject(options, notice::unknown_vm(name));
  }
  if (!name.empty() && !backups.at("repositories").empty()) {
    const Json& vms = status.at("backups").at("vms");
    const auto vm = std::find_if(vms.begin(), vms.end(), is_named);
    if (vm == vms.end()) return reject(options, notice::unknown_vm(name));
    keep_backups_of(backups, *vm);
    details = format_backup_jobs(backups.at("finished"), now);
    const Json& test = vm->at("test");
    const Json& latest = test.at(test.at("failure").is_null() ? "success" : "failure");
    if (const std::string checks = latest.is_null() ? "" : format_test_checks(latest);
        !checks.empty()) {
      details += fmt::format("\nLatest restore test (job {}):\n{}", field(latest, "id"), checks);
    }
  }
  if (options.json) {
    print_json(backups);
    return 0;
  }
  if (!status.at("cluster").at("synced").get<bool>()) {
    print_text(colourize("This node is not synced", Colour::yellow, options.terminal) +
               ": the following information may be outdated\n");
  }
  print_text(format_backups(backups, now, options.terminal) + details);
  return 0;
}

}  // namespace

std::string format_backups(const Json& backups, ClusterTime now, bool colour) {
  if (backups.at("vms").empty() && backups.at("repositories").empty()) {
    return "No repository is declared, so no VM is backed up\n";
  }
  Table repositories({"REPOSITORY", "CHECK", "PRUNE"});
  for (const Json& repository : backups.at("repositories")) {
    repositories.add({field(repository, "name"), format_series(repository.at("check"), now),
                      format_series(repository.at("prune"), now)});
  }
  return format_backup_problems(backups, now, colour) + format_backup_vms(backups.at("vms"), now) +
         (repositories.empty() ? "" : "\n" + repositories.str()) +
         format_backup_jobs(backups.at("jobs"), now);
}

std::string format_backup_summary(const Json& status, bool colour) {
  if (!status.contains("backups") || status.at("backups").at("repositories").empty()) return "";
  const std::size_t all = status.at("vms").size();
  const std::size_t without = status.at("coverage").at("without_backup").size();
  const std::string share = fmt::format("{} of {}", all - without, count_of(all, "VM"));
  return fmt::format("Backups: {} backed up on schedule, {} open. See `clusterctl backup status`\n",
                     colourize(share, Colour::yellow, colour && without > 0),
                     count_of(status.at("backups").at("jobs").size(), "job"));
}

std::string format_test_checks(const Json& job) {
  if (job.at("result").is_null()) return "";
  Table table({"CHECK", "RESULT", "DETAIL"});
  for (const Json& check : job.at("result").at("checks")) {
    table.add({field(check, "name"), field(check, "result"), field(check, "detail")});
  }
  return table.empty() ? "" : table.str();
}

Command backup_status_command() {
  static std::string vm;
  return {"status",
          "Show the newest backup and restore test of each VM, and the open jobs",
          {{"vm", &vm, "Show only this VM, with its recent jobs"}},
          [](const Options& options) { return show_backup_status(options, vm); }};
}

}  // namespace clusterd::ctl
