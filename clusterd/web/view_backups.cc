#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <optional>
#include <string_view>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/web/format.h"
#include "clusterd/web/shown_rows.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxBackupRows = 30;  // further VMs are listed only by name

// A successful backup has a detail only if its freeze has failed, or was not copy-only.
bool has_failed_freeze(const std::optional<BackupJobReport>& job) {
  return job && job->kind == BackupJobKind::backup && job->result && !job->result->detail.empty();
}

Tone backup_tone(const BackupSeriesReport& series) {
  switch (series.state) {
    case BackupStatus::lost:
    case BackupStatus::overdue:
    case BackupStatus::failing:
      return Tone::bad;
    case BackupStatus::incomplete:
    case BackupStatus::unknown:
    case BackupStatus::no_policy:
      return Tone::warn;
    case BackupStatus::pending:
      return Tone::busy;
    case BackupStatus::off:
      return Tone::off;
    case BackupStatus::ok:
      break;
  }
  return has_failed_freeze(series.success) ? Tone::warn : Tone::ok;
}

bool has_backup_policy(const VmBackupReport& vm) {
  return vm.backup.state != BackupStatus::no_policy;
}

// A test or a copy counts only if it has a problem.
Tone vm_backup_tone(const VmBackupReport& vm) {
  const Tone other = std::min(backup_tone(vm.test), backup_tone(vm.copy));
  return std::min(backup_tone(vm.backup), other <= Tone::warn ? other : Tone::ok);
}

std::string age_text(ClusterTime time, ClusterTime now) {
  const Duration age = std::max(now - time, Duration(0));
  return format_duration(std::chrono::floor<std::chrono::seconds>(age)) + " ago";
}

std::string last_success_text(const BackupSeriesReport& series, ClusterTime now) {
  const bool is_bad = backup_tone(series) == Tone::bad;
  if (!series.success) return is_bad && series.state != BackupStatus::lost ? "never succeeded" : "";
  const BackupJobReport& job = *series.success;
  std::string text = is_bad                                  ? "last success "
                     : series.state == BackupStatus::unknown ? "last known success "
                                                             : "";
  text += age_text(job.since, now);
  if (!job.result) return text;
  if (job.kind == BackupJobKind::backup && !job.result->quiesced) text += ", not quiesced";
  if (job.automatic && job.result->checks.empty()) text += ", data only";
  return text;
}

struct BackupCell {
  const char* kind;
  const BackupSeriesReport& series;
  std::optional<PointsReport> points{};
};

Json backup_cell_view(const BackupCell& cell, ClusterTime now) {
  std::string when = last_success_text(cell.series, now);
  if (cell.points) {
    add_to_list(when,
                fmt::format("{}, verified {}", count_text(cell.points->count, "point", "points"),
                            age_text(cell.points->verified, now)),
                "; ");
  }
  return {{"kind", cell.kind},
          {"state", yaml_value(cell.series.state)},
          {"tone", css_class(backup_tone(cell.series))},
          {"label", as_words(yaml_value(cell.series.state))},
          {"when", when}};
}

Json backup_row(const std::string& name, const std::array<BackupCell, 3>& cells, ClusterTime now) {
  Json row{{"name", name}, {"cells", Json::array()}, {"reasons", Json::array()}};
  for (const BackupCell& cell : cells) {
    row["cells"].push_back(backup_cell_view(cell, now));
    if (cell.series.reason) row["reasons"].push_back(notice_view(*cell.series.reason));
  }
  return row;
}

Json vm_backup_row(const VmBackupReport& vm, ClusterTime now) {
  return backup_row(vm.name,
                    {BackupCell{"backup", vm.backup, vm.points}, BackupCell{"test", vm.test},
                     BackupCell{"copy", vm.copy, vm.copies}},
                    now);
}

Json repository_row(const RepositoryReport& repository, ClusterTime now) {
  Json row = backup_row(repository.name,
                        {BackupCell{"scan", repository.scan}, BackupCell{"check", repository.check},
                         BackupCell{"prune", repository.prune}},
                        now);
  for (const std::vector<Notice>* notices : {&repository.alarms, &repository.warnings}) {
    for (Json& view : first_notices_view(*notices, "backup status")) {
      row["reasons"].push_back(std::move(view));
    }
  }
  return row;
}

// Returns, for example, "vda, vdb (missing)" for the point of a backup job.
std::string point_disks_text(const std::optional<BackupJobReport>& job) {
  std::string text;
  if (!job || !job->result) return text;
  for (const PointDisk& disk : job->result->disks) {
    add_to_list(text, disk.target);
    if (disk.state != PointDiskState::stored) text += fmt::format(" ({})", yaml_value(disk.state));
  }
  return text;
}

// Lists the VMs that have no row. `shown` points into `vms`.
Json backup_groups_view(const std::vector<VmBackupReport>& vms,
                        const std::vector<const VmBackupReport*>& shown) {
  std::vector<std::string> problems;
  std::vector<std::string> no_policy;
  std::vector<std::string> others;
  for (const VmBackupReport& vm : vms) {
    if (!has_backup_policy(vm)) {
      no_policy.push_back(vm.name);
    } else if (std::ranges::find(shown, &vm) == shown.end()) {
      (vm_backup_tone(vm) <= Tone::warn ? problems : others).push_back(vm.name);
    }
  }
  Json groups = Json::array();
  const auto add_group = [&](const char* code, Tone tone, const char* label,
                             const std::vector<std::string>& names) {
    if (names.empty()) return;
    groups.push_back(vm_group(label, names));
    groups.back().update({{"code", code}, {"tone", css_class(tone)}});
  };
  add_group("more_problems", Tone::warn, "Further VMs that need attention", problems);
  add_group("no_policy", Tone::warn, "No backup policy", no_policy);
  add_group("more", Tone::off, "Further VMs", others);
  return groups;
}

}  // namespace

Json vm_backup_view(const StatusReport& status, const std::string& name) {
  const auto& vms = status.backups.vms;
  const auto vm = std::ranges::lower_bound(vms, name, {}, &VmBackupReport::name);
  if (vm == vms.end() || vm->name != name || !has_backup_policy(*vm)) return nullptr;
  Json view = vm_backup_row(*vm, status.time);
  view["repository"] = vm->repository;
  view["disks"] = point_disks_text(vm->backup.success);
  view["next"] = vm->next ? day_of(*vm->next) + " " + clock_of(*vm->next) : "";
  return view;
}

Json snapshots_view(const StatusReport& status, const SnapshotListReport& list) {
  Json views = Json::array();
  for (auto report = list.snapshots.rbegin(); report != list.snapshots.rend(); ++report) {
    const DiskSnapshot& snapshot = report->snapshot;
    const Tone tone = !list.synced                                ? Tone::off
                      : report->state == SnapshotStatus::ready    ? Tone::ok
                      : report->state == SnapshotStatus::unusable ? Tone::warn
                                                                  : Tone::busy;
    std::string disks;
    for (const auto& disk : snapshot.disks) add_to_list(disks, disk.first);
    views.push_back({{"name", snapshot.name},
                     {"state", yaml_value(report->state)},
                     {"reason", notice_view(report->reason)},
                     {"by", snapshot.by},
                     {"description", snapshot.description},
                     {"tone", css_class(tone)},
                     {"ready", report->state == SnapshotStatus::ready},
                     {"date", day_of(snapshot.date) + " " + clock_of(snapshot.date)},
                     {"age", age_text(snapshot.date, status.time)},
                     {"unfrozen", snapshot.running && !snapshot.quiesced},
                     {"disks", disks},
                     {"reverted_disks", joined(report->reverted)},
                     {"later_disks", joined(report->later)}});
  }
  return views;
}

Json backups_view(const StatusReport& status) {
  const BackupReport& backups = status.backups;
  if (backups.repositories.empty()) return nullptr;
  auto shown = lowest_ranked(backups.vms, kMaxBackupRows, [](const VmBackupReport& vm) {
    return std::pair(!has_backup_policy(vm), std::pair(vm_backup_tone(vm), backup_tone(vm.backup)));
  });
  std::erase_if(shown, [](const VmBackupReport* vm) { return !has_backup_policy(*vm); });
  Json rows = Json::array();
  for (const VmBackupReport* vm : shown) rows.push_back(vm_backup_row(*vm, status.time));
  Json repositories = Json::array();
  for (const RepositoryReport& repository : backups.repositories) {
    repositories.push_back(repository_row(repository, status.time));
  }
  Tone worst = std::ranges::all_of(backups.vms, has_backup_policy) ? Tone::ok : Tone::warn;
  if (!shown.empty()) worst = std::min(worst, vm_backup_tone(*shown.front()));
  const std::size_t all = status.vms.size();
  const std::string share =
      fmt::format("{} of {} backed up on schedule.", all - status.coverage.without_backup.size(),
                  count_text(all, "VM is", "VMs are"));
  return {{"text", status.synced ? share : "This node does not know which backups are current."},
          {"problem", worst <= Tone::warn ? Json{{"tone", css_class(worst)}} : Json()},
          {"has_rows", !shown.empty()},
          {"rows", std::move(rows)},
          {"groups", backup_groups_view(backups.vms, shown)},
          {"repositories", std::move(repositories)}};
}

}  // namespace clusterd::web
