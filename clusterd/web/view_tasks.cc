#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>

#include "clusterd/base/units.h"
#include "clusterd/notices/task_title.h"
#include "clusterd/web/format.h"
#include "clusterd/web/shown_rows.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxTaskRows = 100;

TaskActivity task_activity(const Task& task) {
  return task.status ? task.status->activity : TaskActivity::queued;
}

Tone task_tone(const Task& task) {
  if (task.overdue) return Tone::bad;
  if (!task.ended) return task_activity(task) == TaskActivity::blocked ? Tone::warn : Tone::busy;
  if (!task.result) return Tone::warn;
  if (task.result->outcome == TaskOutcome::succeeded) return Tone::ok;
  return task.result->outcome == TaskOutcome::cancelled ? Tone::off : Tone::warn;
}

std::string_view task_state_name(const Task& task) {
  if (!task.ended) return yaml_value(task_activity(task));
  return task.result ? yaml_value(task.result->outcome) : std::string_view("ended");
}

// A long queue must not hide the tasks that run. The ended ones keep the order of their ends.
std::pair<int, Tone> task_row_rank(const TaskReport& report) {
  const Task& task = report.task;
  if (task.ended) return {2, Tone::ok};
  return {task_activity(task) == TaskActivity::queued && !task.overdue ? 1 : 0, task_tone(task)};
}

}  // namespace

Json task_view(const TaskReport& report) {
  const Task& task = report.task;
  const TaskStatus status = task.ended ? TaskStatus{} : task.status.value_or(TaskStatus{});
  const ClusterTime time = task.ended.value_or(task.since);
  const bool has_result = task.result && !task.result->notices.empty();
  Json row{{"id", task.id.str()},
           {"open", !task.ended},
           {"kind", task_title(yaml_value(task.kind))},
           {"subject", task.subject},
           {"state", task_state_name(task)},
           {"overdue", task.overdue && !task.ended},
           {"phase", as_words(status.phase)},
           {"node", report.node},
           {"tone", css_class(task_tone(task))},
           {"time", (task.ended ? "at " : "since ") + day_of(time) + " " + clock_of(time)},
           {"total", nullptr},
           {"reason",
            has_result ? notice_view(task.result->notices.front()) : notice_view(report.detail)}};
  if (task_tone(task) == Tone::ok) row["reason"] = nullptr;
  if (status.total == 0) return row;
  row["total"] =
      report.counts_vms ? count_text(status.total, "VM", "VMs") : format_size(status.total);
  const double share = static_cast<double>(status.done) / static_cast<double>(status.total);
  row["percent"] = static_cast<int>(100 * std::min(share, 1.0));
  // The detail of a transfer only repeats the meter.
  if (!report.counts_vms && status.activity == TaskActivity::running) row["reason"] = nullptr;
  return row;
}

Json tasks_view(const TaskListReport& list) {
  if (list.tasks.empty()) return nullptr;
  Json rows = Json::array();
  for (const TaskReport* task : lowest_ranked(list.tasks, kMaxTaskRows, task_row_rank)) {
    rows.push_back(task_view(*task));
  }
  const std::size_t omitted = list.tasks.size() - rows.size();
  return {{"rows", std::move(rows)},
          {"omitted", omitted_text(omitted, "task", "tasks", "task list --all")}};
}

}  // namespace clusterd::web
