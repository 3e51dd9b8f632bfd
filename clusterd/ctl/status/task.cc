// `clusterctl task`.
#include "clusterd/ctl/status/task.h"

#include <fmt/core.h>

#include <chrono>
#include <thread>

#include "clusterd/base/units.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/task_title.h"
#include "clusterd/notices/tasks.h"

namespace clusterd::ctl {
namespace {

constexpr Duration kTaskPollInterval{500};

// Returns the result of a task that has ended, and otherwise its state and phase.
std::string format_task_state(const Task& task) {
  if (task.ended) return task.result ? text_of(task.result->outcome) : "";
  const TaskStatus status = task.status.value_or(TaskStatus{});
  return text_of(status.activity) + (status.phase.empty() ? "" : " (" + status.phase + ")") +
         (task.overdue ? ", overdue" : "");
}

std::string format_task_progress(const TaskReport& report) {
  const TaskStatus status = report.task.status.value_or(TaskStatus{});
  if (status.total == 0 || report.task.ended) return "-";
  if (report.counts_vms) return fmt::format("{} of {}", status.done, count_of(status.total, "VM"));
  return format_size(status.done) + " of " + format_size(status.total);
}

std::string format_task_list(const std::vector<TaskReport>& tasks, bool all) {
  constexpr std::size_t kEnded = 10;
  Table table({"TASK", "KIND", "SUBJECT", "STATE", "NODE", "SINCE", "PROGRESS"});
  std::size_t ended = 0;
  for (const TaskReport& report : tasks) {
    const Task& task = report.task;
    if (task.ended && ++ended > kEnded && !all) continue;
    table.add({task.id.str(), task_title(yaml_value(task.kind)), task.subject,
               format_task_state(task), or_dash(report.node), format_time(task.since),
               format_task_progress(report)});
  }
  std::string text = table.empty() ? "No tasks\n" : table.str();
  if (ended > kEnded && !all) {
    text += fmt::format("{} not shown. Use --all\n", count_of(ended - kEnded, "earlier task"));
  }
  return text;
}

std::string format_task(const TaskReport& report) {
  const Task& task = report.task;
  Table table({"Task:", task.id.str()});
  const auto add = [&](const char* label, const std::string& value) {
    if (!value.empty() && value != "-") table.add({label, value});
  };
  add("Kind:", task_title(yaml_value(task.kind)));
  add("Subject:", task.subject);
  add("State:", format_task_state(task));
  add("Node:", report.node);
  add("Progress:", format_task_progress(report));
  add("Since:", format_time(task.since));
  if (task.deadline) add("Deadline:", format_time(*task.deadline));
  if (task.ended) add("Ended:", format_time(*task.ended));
  std::string text = table.str() + (report.detail ? render(report.detail) + "\n" : "");
  for (const Notice& line : task.result.value_or(TaskResult{}).notices) text += render(line) + "\n";
  return text;
}

// Prints one task, or the list if there is no `id`.
int show_tasks(const Options& options, std::optional<TaskId> id, bool all = false) {
  const auto fetched = fetch_tasks(options, id);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& list = std::get<TaskListReport>(fetched);
  if (options.json) {
    print_json(json_of(list));
    return 0;
  }
  print_text(id ? format_task(list.tasks.at(0)) : format_task_list(list.tasks, all));
  return 0;
}

int report_task_result(const Options& options, const TaskReport& report) {
  const TaskResult result = report.task.result.value_or(TaskResult{});
  const bool succeeded = result.outcome == TaskOutcome::succeeded;
  if (!options.json) {
    for (const Notice& line : result.notices) {
      succeeded ? print_text(render(line) + "\n") : print_error(render(line));
    }
  }
  return finish(options, {succeeded ? ReplyCode::done : ReplyCode::rejected},
                {{"task", json_of(report)}});
}

// Defines a subcommand whose first argument is the id of a task.
Command task_command(const char* name, const char* help, std::vector<Argument> more,
                     std::function<int(const Options&, const TaskId&)> run) {
  static std::string text;
  more.insert(more.begin(), {"task", &text, "Id of the task, such as 3.127", true});
  return {name, help, std::move(more), [run = std::move(run)](const Options& options) {
            if (const auto id = TaskId::parse(text)) return run(options, *id);
            return finish(options, {ReplyCode::usage, {notice::task_id_invalid(text)}});
          }};
}

}  // namespace

// Polls instead of holding a request open, so that any user can wait, also while the daemon
// restarts. A task may run for hours, so the timeout counts from the last current reply.
int wait_for_task(const Options& options, const TaskId& id) {
  using Clock = std::chrono::steady_clock;
  ProgressBar bar(options);
  for (auto deadline = Clock::now() + options.timeout;;
       std::this_thread::sleep_for(kTaskPollInterval)) {
    const auto fetched = fetch_tasks(options, id);
    ControlReply reply;
    if (const auto* list = std::get_if<TaskListReport>(&fetched)) {
      const TaskReport& report = list->tasks.at(0);
      const TaskStatus status = report.task.status.value_or(TaskStatus{});
      if (list->synced && (report.task.ended || status.activity == TaskActivity::kept)) {
        bar.clear();
        return report_task_result(options, report);
      }
      bar.show(render(report.detail), status.done, status.total);
      if (list->synced) deadline = Clock::now() + options.timeout;
    } else {
      reply = std::get<ControlReply>(fetched);
    }
    const bool may_return = reply.code == ReplyCode::done || reply.code == ReplyCode::unavailable;
    if (may_return && Clock::now() < deadline) continue;
    bar.clear();
    if (may_return) {
      reply.code = ReplyCode::unavailable;
      reply.notices.push_back(notice::ctl_task_result_unknown(id.str()));
    }
    return finish(options, reply);
  }
}

Commands task_commands() {
  static bool all = false;
  static bool no_wait = false;
  const Commands subcommands{
      {"list",
       "List the open tasks, and those that have ended last",
       {{"--all", &all, "List every task that the cluster remembers"}},
       [](const Options& options) { return show_tasks(options, std::nullopt, all); }},
      task_command(
          "show", "Show the progress or the result of a task", {},
          [](const Options& options, const TaskId& id) { return show_tasks(options, id); }),
      task_command("wait", "Wait for the result of a task", {}, wait_for_task),
      task_command("cancel", "Cancel a task, and wait until it has ended",
                   {{"--no-wait", &no_wait, "Return as soon as the cancellation is accepted"}},
                   [](const Options& options, const TaskId& id) {
                     return run_command(options, CancelTask{id, !no_wait});
                   })};
  return {{.name = "task",
           .help = "Follow and cancel backups, migrations and other long work",
           .subcommands = subcommands}};
}

}  // namespace clusterd::ctl
