// Describes a task.
#include "clusterd/codec/json_object.h"

namespace clusterd {

void describe(JsonObject& out, const TaskReport& report) {
  const Task& task = report.task;
  const TaskStatus status = task.status.value_or(TaskStatus{});
  const TaskResult result = task.result.value_or(TaskResult{});
  const auto state_name = [](std::optional<TaskActivity> activity) {
    return activity ? yaml_value(*activity) : "ended";
  };
  out.component("Task");
  out("id", task.id.str());
  out("kind", task.kind);
  out("subject", task.subject, "The name of its VM, repository, plan, mirror or node.");
  out("state", named(only_if(!task.ended, status.activity), state_name));
  out("phase", only_if(!task.ended && !status.phase.empty(), status.phase));
  out("node", or_null(report.node));
  out("progress", [&](JsonObject& progress) {
    progress("done", status.done);
    progress("total", status.total);
    progress("unit", named(report.counts_vms, [](bool vms) { return vms ? "vms" : "bytes"; }));
  });
  out("detail", report.detail);
  out("since", task.since);
  out("deadline", task.deadline);
  out("overdue", task.overdue);
  out("ended", task.ended);
  out("result", only_if(task.result.has_value(), result.outcome));
  out("notices", result.notices);
}

}  // namespace clusterd
