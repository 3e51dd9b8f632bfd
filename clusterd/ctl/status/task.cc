// `clusterctl task`.
#include <fmt/core.h>

#include <chrono>
#include <thread>

#include "clusterd/base/units.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/tasks.h"

namespace clusterd::ctl {
namespace {

constexpr Duration kTaskPollInterval{500};

bool has_ended(const Json& task) {
  return !task.at("ended").is_null();
}

// Returns the result of a task that has ended, and otherwise its state and phase.
std::string format_task_state(const Json& task) {
  if (has_ended(task)) return field(task, "result");
  const std::string phase = field(task, "phase");
  return field(task, "state") + (phase.empty() ? "" : " (" + phase + ")") +
         (task.at("overdue").get<bool>() ? ", overdue" : "");
}

std::string format_task_progress(const Json& task) {
  const Json& progress = task.at("progress");
  const auto done = progress.at("done").get<std::uint64_t>();
  const auto total = progress.at("total").get<std::uint64_t>();
  if (total == 0 || has_ended(task)) return "-";
  if (progress.at("unit") == "vms") return fmt::format("{} of {}", done, count_of(total, "VM"));
  return format_size(done) + " of " + format_size(total);
}

std::string outdated_note(const Json& reply) {
  if (reply.at("synced").get<bool>()) return "";
  return "This node is not synced: the following information may be outdated\n";
}

std::string format_task_list(const Json& reply, bool all) {
  constexpr std::size_t kEnded = 10;
  Table table({"TASK", "KIND", "SUBJECT", "STATE", "NODE", "SINCE", "PROGRESS"});
  std::size_t ended = 0;
  for (const Json& task : reply.at("tasks")) {
    if (has_ended(task) && ++ended > kEnded && !all) continue;
    table.add({field(task, "id"), field(task, "kind"), field(task, "subject"),
               format_task_state(task), field(task, "node", "-"), field(task, "since"),
               format_task_progress(task)});
  }
  std::string text = outdated_note(reply) + (table.empty() ? "No tasks\n" : table.str());
  if (ended > kEnded && !all) {
    text += fmt::format("{} not shown. Use --all\n", count_of(ended - kEnded, "earlier task"));
  }
  return text;
}

std::string format_task(const Json& reply) {
  const Json& task = reply.at("tasks").at(0);
  Table table({"Task:", field(task, "id")});
  const auto add = [&](const char* label, const std::string& value) {
    if (!value.empty() && value != "-") table.add({label, value});
  };
  add("Kind:", field(task, "kind"));
  add("Subject:", field(task, "subject"));
  add("State:", format_task_state(task));
  add("Node:", field(task, "node"));
  add("Progress:", format_task_progress(task));
  add("Since:", field(task, "since"));
  add("Deadline:", field(task, "deadline"));
  add("Ended:", field(task, "ended"));
  std::string text = outdated_note(reply) + table.str();
  if (!task.at("detail").is_null()) text += field(task, "detail") + "\n";
  for (const Json& result : task.at("notices")) text += field(result, "message") + "\n";
  return text;
}

int report_task_result(const Options& options, const Json& task) {
  const bool succeeded = task.at("result") == yaml_value(TaskOutcome::succeeded);
  if (!options.json) {
    for (const Json& result : task.at("notices")) {
      const std::string message = field(result, "message");
      succeeded ? print_text(message + "\n") : print_error(message);
    }
  }
  return finish(options, {succeeded ? ReplyCode::done : ReplyCode::rejected}, {{"task", task}});
}

// Polls instead of holding a request open, so that any user can wait, also while the daemon
// restarts. A task may run for hours, so the timeout counts from the last current reply.
int wait_for_task(const Options& options, const TaskId& id) {
  using Clock = std::chrono::steady_clock;
  ProgressBar bar(options);
  for (auto deadline = Clock::now() + options.timeout;;
       std::this_thread::sleep_for(kTaskPollInterval)) {
    ControlReply reply = send_request(options, GetTasks{id});
    if (reply.code == ReplyCode::done) {
      const Json found = Json::parse(reply.payload);
      const Json& task = found.at("tasks").at(0);
      const bool synced = found.at("synced").get<bool>();
      if (synced && (has_ended(task) || task.at("state") == yaml_value(TaskActivity::kept))) {
        bar.clear();
        return report_task_result(options, task);
      }
      const Json& progress = task.at("progress");
      bar.show(field(task, "detail"), progress.at("done"), progress.at("total"));
      if (synced) deadline = Clock::now() + options.timeout;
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

Commands task_commands() {
  static bool all = false;
  static bool no_wait = false;
  const Commands subcommands{
      {"list",
       "List the open tasks, and those that have ended last",
       {{"--all", &all, "List every task that the cluster remembers"}},
       [](const Options& options) {
         return run_query(options, GetTasks{},
                          [](const Json& reply) { return format_task_list(reply, all); });
       }},
      task_command("show", "Show the progress or the result of a task", {},
                   [](const Options& options, const TaskId& id) {
                     return run_query(options, GetTasks{id}, format_task);
                   }),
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
