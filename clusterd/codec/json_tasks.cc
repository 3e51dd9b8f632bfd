#include "clusterd/codec/json_tasks.h"

#include <nlohmann/json.hpp>

#include "clusterd/codec/json_notice.h"
#include "clusterd/codec/json_nullable.h"

namespace clusterd {

nlohmann::ordered_json tasks_json(const std::vector<TaskReport>& tasks) {
  nlohmann::ordered_json all = nlohmann::ordered_json::array();
  for (const TaskReport& report : tasks) {
    const Task& task = report.task;
    const TaskStatus& status = *task.status;
    const auto outcome = task.result ? std::optional(task.result->outcome) : std::nullopt;
    all.push_back(
        {{"id", task.id.str()},
         {"kind", yaml_value(task.kind)},
         {"subject", task.subject},
         {"state", task.ended ? "ended" : yaml_value(status.activity)},
         {"phase", nullable(task.ended ? "" : status.phase)},
         {"node", nullable(report.node)},
         {"progress",
          {{"done", status.done},
           {"total", status.total},
           {"unit", report.counts_vms ? "vms" : "bytes"}}},
         {"detail", notice_json(report.detail)},
         {"since", format_time(task.since)},
         {"deadline", nullable(task.deadline)},
         {"overdue", task.overdue},
         {"ended", nullable(task.ended)},
         {"result", nullable(outcome)},
         {"notices", notice_json(task.result ? task.result->notices : std::vector<Notice>())}});
  }
  return all;
}

}  // namespace clusterd
