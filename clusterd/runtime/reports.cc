#include "clusterd/runtime/reports.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/codec/json_report.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/admin/status/outdated.h"
#include "clusterd/engine/admin/tasks/task_status.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/kernel/vm_names.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/engine/vm/volumes/volumes.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/engine/whatif/site_forecast.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/runtime/limited_history.h"
#include "clusterd/runtime/limited_reports.h"
#include "clusterd/runtime/reported_status.h"

namespace clusterd {
namespace {

// Like Archive::find(), but includes the events that a VM had under its former names.
Result<std::vector<HistoryLine>> find_archived(Archive& archive, const ClusterState& state,
                                               const GetHistory& wanted, std::uint64_t end,
                                               const ReadFilter* filter) {
  std::vector<HistoryLine> lines;
  for (const NameSpan& span : archived_names(state, wanted.vm, end)) {
    GetHistory part = wanted;
    part.vm = span.name;
    if (span.first > 0) part.after_sequence = std::max(wanted.after_sequence, span.first - 1);
    const auto found = filter != nullptr ? find_limited(*filter, archive, part, span.end)
                                         : archive.find(part, span.end);
    if (!found) return found.error();
    lines.insert(lines.end(), found.value().begin(), found.value().end());
  }
  std::ranges::sort(lines, {}, &HistoryLine::sequence);
  lines.erase(std::unique(lines.begin(), lines.end()), lines.end());
  return lines;
}

// Keeps the oldest or the newest of the matching `lines`, as `wanted` asks.
HistoryLines page_of_history(const GetHistory& wanted, std::vector<HistoryLine> lines) {
  const std::size_t count = std::min<std::size_t>(lines.size(), wanted.limit());
  const bool more = lines.size() > count;
  if (wanted.newest != 0) {
    lines.erase(lines.begin(), lines.end() - static_cast<std::ptrdiff_t>(count));
  }
  lines.resize(count);
  return {std::move(lines), more};
}

}  // namespace

Reports::Reports(const ClusterState& state, const LocalView& local, ClusterTime now,
                 ReserveWatch& reserve, Archive* archive, const Bindings& bindings)
    : state_(state),
      local_(local),
      now_(now),
      reserve_(reserve),
      archive_(archive),
      outdated_(outdated_notice(state, local)) {
  if (outdated_) outdated_view_ = as_reported(local);
  if (!reads_all_vms(bindings)) filter_.emplace(state, bindings);
}

template <class Report>
Report Reports::limited(Report report) const {
  if (filter_) limit_report(*filter_, report);
  return report;
}

Notice Reports::unavailable() const {
  return local_.waiting.value_or(notice::request_node_unavailable());
}

StatusReport Reports::status() const {
  StatusReport report = reported_status(state_, local(), now_, reserve_.current(state_, now_));
  if (filter_) narrow_alarms(*filter_, state_, report);
  return limited(std::move(report));
}

StatusReport Reports::nodes() const {
  // The filter learns from the VMs which names it must conceal.
  StatusReport report = filter_ ? vms_to_filter({}, false) : StatusReport{};
  report.synced = local().active;
  report.nodes = report_current_nodes(state_, local(), now_);
  report = limited(std::move(report));
  report.vms.clear();
  return report;
}

StatusReport Reports::vms(const std::string& name) const {
  StatusReport report = limited(vms_to_filter(name, name.empty()));
  std::erase_if(report.vms, [&](const VmReport& vm) { return !name.empty() && vm.name != name; });
  return report;
}

// The configuration lacks the names of deleted VMs and of undeclared domains.
StatusReport Reports::vms_to_filter(const std::string& name, bool all) const {
  StatusReport report;
  report.synced = local().active;
  report.vms = report_current_vms(state_, local(), now_, [&](const VmState& vm) {
    return all || vm.name == name || (filter_ && vm.tombstone);
  });
  if (filter_) report.undeclared = report_undeclared(state_);
  return report;
}

Found<ExplainReport> Reports::explanation(const std::string& name) const {
  if (filter_ && !filter_->shows_vm(name)) return notice::unknown_vm(name);
  auto report = explain_vm(state_, local(), name, local().active ? now_ : state_.time);
  if (!report) return notice::unknown_vm(name);
  if (!local().active) withhold_conclusions(local(), *report);
  return limited(std::move(*report));
}

StorageReport Reports::storage() const {
  StorageReport report = report_storage(state_);
  report.synced = local().active;
  report.hosts.node = node_name(state_, local_.node);
  return limited(std::move(report));
}

StorageReport Reports::pools() const {
  return limited(StorageReport{.synced = local().active, .pools = report_pools(state_)});
}

Found<TaskListReport> Reports::tasks(const std::optional<TaskId>& id) const {
  const bool synced = local().active;
  const ClusterTime time = synced ? now_ : state_.time;
  if (!id) {
    return limited(TaskListReport{report_tasks(state_, local(), time, kEndedTaskLimit), synced});
  }
  const Task* task = find_task(state_, *id);
  if (task != nullptr && (!filter_ || filter_->shows_task(*task))) {
    return limited(TaskListReport{{report_task(state_, local(), *task, time)}, synced});
  }
  // An outdated replica may not have the task yet.
  return synced ? notice::task_unknown(id->str()) : unavailable();
}

Found<SnapshotListReport> Reports::snapshots(const std::string& name) const {
  const auto vm = vm_by_name(state_, name);
  if (!name.empty() && (!vm || (filter_ && !filter_->shows_vm(*vm)))) {
    return notice::unknown_vm(name);
  }
  SnapshotListReport report = report_snapshots(state_, vm);
  report.synced = local().active;
  return limited(std::move(report));
}

FailoverList Reports::failovers(std::optional<std::uint64_t> id) const {
  std::function<void(FailoverRecord&)> limit;
  if (filter_) limit = [this](FailoverRecord& one) { limit_report(*filter_, one); };
  return report_failovers(state_, id, local_.detection, limit);
}

Found<HistoryLines> Reports::history(const GetHistory& wanted) const {
  EventFilter shown;
  if (filter_) shown = [this](const auto& one) { return limited_event(*filter_, one); };
  std::vector<HistoryLine> recent = history_lines(state_, wanted, shown);
  const auto& events = state_.history;
  const std::uint64_t first = events.empty() ? state_.next_event : events.begin()->first;
  const bool enough =
      (wanted.newest != 0 && recent.size() > wanted.limit()) ||
      (wanted.since && !recent.empty() && *wanted.since > events.begin()->second.date());
  if (archive_ == nullptr || enough || first <= wanted.after_sequence + 1) {
    return page_of_history(wanted, std::move(recent));
  }
  auto old = find_archived(*archive_, state_, wanted, first, filter());
  if (!old) return notice::history_archive_unreadable(old.error().message);
  std::vector<HistoryLine> lines = std::move(old).value();
  std::ranges::move(recent, std::back_inserter(lines));
  return page_of_history(wanted, std::move(lines));
}

Found<ForecastReport> Reports::forecast(const WhatIf& question) const {
  const std::string& site = question.site;
  if (!site.empty() && !state_.config.sites.contains(site)) {
    return notice::plan_site_not_declared(site);
  }
  const auto down = nodes_named(state_, question.down);
  const auto drained = nodes_named(state_, question.drain);
  const auto unreachable = nodes_named(state_, question.unreachable);
  for (const auto* nodes : {&down, &drained, &unreachable}) {
    if (const auto* problem = std::get_if<Notice>(nodes)) return *problem;
  }
  const auto& lost = std::get<FlatSet<NodeId>>(down);
  const auto& emptied = std::get<FlatSet<NodeId>>(drained);
  const Forecast forecast =
      site.empty() ? forecast_failure(state_, lost, now_, emptied, local_.quorate,
                                      std::get<FlatSet<NodeId>>(unreachable))
                   : forecast_site_loss(state_, site, lost, now_, emptied, local_.quorate);
  ForecastReport report = report_forecast(state_, forecast);
  if (const auto& known = reserve_.current(state_, now_)) {
    report.reserve_before = report_reserve(state_, *known, now_, local_.quorate);
  }
  return limited(std::move(report));
}

}  // namespace clusterd
