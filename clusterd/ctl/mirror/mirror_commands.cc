#include "clusterd/ctl/mirror/mirror_commands.h"

#include <algorithm>

#include "clusterd/config/config_error.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/mirror/drbd_dump.h"
#include "clusterd/ctl/mirror/mirror_output.h"
#include "clusterd/ctl/status/task.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_mirror.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/mirror_status.h"
#include "clusterd/notices/mirrors.h"
#include "clusterd/notices/removals.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

struct MirrorArguments {
  std::string name;
  std::string node;
  std::string to;
  std::set<std::string> names;
  std::string dump;
  bool no_wait = false;
};
MirrorArguments given_mirror;

// Returns a command's function that calls `run` with the report of the mirror that the user named.
auto with_named_mirror(int (*run)(const Options&, const StatusReport&, const MirrorReport&)) {
  return [run](const Options& options) {
    const auto fetched = fetch_status(options);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
    const auto& status = std::get<StatusReport>(fetched);
    const auto mirror = std::ranges::find(status.mirrors, given_mirror.name, &MirrorReport::name);
    if (mirror == status.mirrors.end())
      return reject(options, notice::mirror_unknown(given_mirror.name));
    return run(options, status, *mirror);
  };
}

int list_mirrors(const Options& options) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& mirrors = std::get<StatusReport>(fetched).mirrors;
  options.json ? print_json_text(to_json(mirrors)) : print_text(format_mirrors(mirrors));
  return 0;
}

int show_mirror(const Options& options, const StatusReport&, const MirrorReport& mirror) {
  options.json ? print_json_text(to_json(mirror)) : print_text(format_mirror(mirror));
  return 0;
}

template <MirrorCommandKind kKind>
int command_mirror_copy(const Options& options, const StatusReport& status,
                        const MirrorReport& mirror) {
  const std::string& node = given_mirror.node;
  if (!status.synced) return reject(options, notice::ctl_wait_state_outdated());
  const auto copy = std::ranges::find(mirror.copies, node, &MirrorCopyReport::node);
  if (copy == mirror.copies.end())
    return reject(options, notice::mirror_copy_missing(mirror.name, node));
  const bool accepts = kKind == MirrorCommandKind::accept;
  // Only the daemon knows which of the usable copies may have been rolled back.
  const bool is_in_doubt = mirror.state == MirrorCondition::unavailable ||
                           std::ranges::count(status.alarms, notice::alarm_mirror_uncompared(
                                                                 mirror.name, mirror.vm)) != 0;
  if (accepts && copy->usable && !is_in_doubt)
    return reject(options, notice::mirror_accept_needless(mirror.name, node));
  if (!options.json && !options.yes) print_text(format_mirror(mirror) + "\n");
  const Notice warning = accepts ? acceptance_warning(mirror.name, *copy, status.time)
                                 : notice::ctl_mirror_resync_warning(mirror.name, node);
  if (!ask_to_confirm(options, render(warning) + ".", node)) {
    return finish(options, {ReplyCode::rejected, {warning, notice::ctl_not_confirmed()}});
  }
  return run_command(options, MirrorCommand{mirror.name, kKind, node});
}

int move_mirror_copy(const Options& options, const StatusReport&, const MirrorReport& report) {
  const std::string& name = report.name;
  const std::string& from = given_mirror.node;
  const std::string& to = given_mirror.to;
  const auto fetched = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& stored = std::get<Configuration>(fetched);
  if (!stored.mirrors.contains(name)) return reject(options, notice::mirror_unknown(name));
  Declarations change;
  MirrorDeclaration& mirror = change.mirrors[name] = stored.mirrors.at(name);
  if (has_copy_on(mirror, to)) {
    const bool repeated = stored.nodes.contains(from) && !has_copy_on(mirror, from);
    return finish(options, {repeated ? ReplyCode::done : ReplyCode::rejected,
                            {notice::ctl_mirror_has_copy(name, to)}});
  }
  if (!has_copy_on(mirror, from)) return reject(options, notice::mirror_copy_missing(name, from));
  std::ranges::replace(mirror.nodes, from, to);
  mirror.existing.erase(from);
  // The size is a minimum, so rounding it down cannot exceed an adopted device.
  if (!mirror.size) mirror.size = report.size >> 20 << 20;
  std::set<std::string> allowed;
  if (options.yes) allowed.insert("mirrors." + name + ".nodes." + from);
  ApplyResult result =
      apply_declarations(options, change, {.origin = stored, .allowed_removals = allowed});
  if (!result.reply.notices.empty() &&
      result.reply.notices[0] == notice::ctl_removals_unconfirmed) {
    result.reply.notices[0] = notice::ctl_not_confirmed();  // this command needs only --yes
  }
  if (result.reply.code == ReplyCode::done)
    result.reply.notices.push_back(notice::ctl_mirror_moved(name));
  return finish_apply(options, result);
}

// Returns the newest verification of the mirror, which may have ended meanwhile.
std::optional<TaskId> newest_verification(const Options& options, const std::string& mirror) {
  const auto fetched = fetch_tasks(options, std::nullopt);
  const auto* list = std::get_if<TaskListReport>(&fetched);
  if (list == nullptr) return std::nullopt;
  std::optional<TaskId> newest;
  for (const TaskReport& report : list->tasks) {
    const Task& task = report.task;
    if (task.kind != TaskKind::verify || task.subject != mirror) continue;
    if (!newest || *newest < task.id) newest = task.id;
  }
  return newest;
}

int verify_mirror(const Options& options) {
  const MirrorCommand request{given_mirror.name, MirrorCommandKind::verify, "",
                              !given_mirror.no_wait};
  ProgressBar bar(options);
  const ControlReply reply = send_request(options, request, [&](const ControlReply& progress) {
    for (const Notice& step : progress.notices) bar.show(render(step), 0, 0);
  });
  bar.clear();
  // The cluster begins a verification by itself after a node has failed.
  if (reply.notices.size() == 1 && reply.notices.front() == notice::mirror_verify_running) {
    if (given_mirror.no_wait) return finish(options, {ReplyCode::done, reply.notices});
    const auto task = newest_verification(options, given_mirror.name);
    if (task) return wait_for_task(options, *task);
  }
  return finish(options, reply);
}

Result<std::string> read_drbd_dump(const Options& options, const std::string& file) {
  if (!file.empty()) {
    config::ConfigErrors errors;
    if (auto text = config::read_text_file(file, kMaxDrbdDump, errors)) return std::move(*text);
    return Error{errors.front().message}.in(file);
  }
  // An error message of drbdadm may quote a shared secret.
  const auto ran = run_tool({"drbdadm", "dump-xml"}, options.timeout, ToolStderr::discarded);
  if (!ran) return ran.error();
  if (!ran.value().succeeded) return Error{"drbdadm has failed"};
  return ran.value().output;
}

int print_adopted_mirrors(const Options& options) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& status = std::get<StatusReport>(fetched);
  const auto dump = read_drbd_dump(options, given_mirror.dump);
  if (!dump) return reject(options, notice::drbd_dump_failed(dump.error().message));
  MirrorDeclarations mirrors;
  for (const std::string& name : given_mirror.names) {
    if (std::ranges::count(status.mirrors, name, &MirrorReport::name) != 0)
      return reject(options, notice::ctl_mirror_declared(name));
    const auto adopted =
        adopt_drbd_resource(dump.value(), name, selected_names(status, Selectable::nodes));
    if (const auto* problem = std::get_if<Notice>(&adopted)) return reject(options, *problem);
    mirrors[name] = std::get<MirrorDeclaration>(adopted);
  }
  const std::string yaml =
      "# Before you apply this, move the resource files out of /etc/drbd.d on both nodes.\n" +
      mirrors_yaml(mirrors);
  options.json ? print_json({{"yaml", yaml}}) : print_text(yaml);
  return 0;
}

WaitResult check_mirrors_healthy(const Options& options) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const auto& status = std::get<StatusReport>(fetched);
  if (!status.synced || !status.quorate) return std::vector{notice::ctl_wait_state_outdated()};
  std::vector<std::string> names(given_mirror.names.begin(), given_mirror.names.end());
  if (names.empty()) names = names_in(status.mirrors);
  if (names.empty()) return ControlReply{ReplyCode::rejected, {notice::ctl_mirror_none()}};
  std::vector<Notice> unmet;
  for (const std::string& name : names) {
    const auto mirror = std::ranges::find(status.mirrors, name, &MirrorReport::name);
    if (mirror == status.mirrors.end())
      return ControlReply{ReplyCode::rejected, {notice::mirror_unknown(name)}};
    // The operator's next step may take the guest to a copy that has not been verified.
    const Notice uncompared = notice::alarm_mirror_uncompared(name, mirror->vm);
    if (std::ranges::count(status.alarms, uncompared) != 0) unmet.push_back(uncompared);
    if (mirror->state == MirrorCondition::healthy) continue;
    unmet.push_back(notice::ctl_wait_pending(name, text_of(mirror->state), render(mirror->reason)));
  }
  if (!unmet.empty()) return unmet;
  return ControlReply{ReplyCode::done, {notice::ctl_wait_done(names, "healthy")}};
}

}  // namespace

std::string mirrors_yaml(const MirrorDeclarations& mirrors) {
  Configuration part;
  part.mirrors = mirrors;
  return config::write_declarations(part, {"mirrors", {}}).at("cluster.yaml");
}

Command wait_mirror_command() {
  return {"mirror",
          "Wait until mirrors are healthy",
          {{"name", &given_mirror.names, "Names of the mirrors (default: all)"}},
          [](const Options& options) {
            return finish(options, poll_until(options, "healthy", check_mirrors_healthy));
          }};
}

Commands mirror_commands() {
  const auto required = [](const char* name, Argument::Target target, const char* help) {
    return Argument{.name = name, .target = target, .help = help, .required = true};
  };
  const Argument name = required("name", &given_mirror.name, "Name of the mirror");
  const Commands commands{
      {"list", "List the mirrors and their copies", {}, list_mirrors},
      {"show",
       "Show both copies of a mirror, and their problems",
       {name},
       with_named_mirror(show_mirror)},
      {"adopt",
       "Print the declarations of existing DRBD resources",
       {required("resource", &given_mirror.names, "Names of the DRBD resources"),
        {"--drbd", &given_mirror.dump, "Read this file instead of running `drbdadm dump-xml`"}},
       print_adopted_mirrors},
      {"move",
       "Move one copy of a mirror to another node",
       {name, required("from", &given_mirror.node, "Node that loses its copy"),
        required("to", &given_mirror.to, "Node that gets a new copy")},
       with_named_mirror(move_mirror_copy)},
      {"verify",
       "Compare the two copies of a mirror",
       {name, {"--no-wait", &given_mirror.no_wait, "Return as soon as the task has begun"}},
       verify_mirror},
      {"accept",
       "Continue from a copy that may lack writes",
       {name, required("node", &given_mirror.node, "Node with the copy to keep")},
       with_named_mirror(command_mirror_copy<MirrorCommandKind::accept>)},
      {"resync",
       "Overwrite one copy of a mirror with the other",
       {name, required("node", &given_mirror.node, "Node with the copy to overwrite")},
       with_named_mirror(command_mirror_copy<MirrorCommandKind::resync>)}};
  return {{.name = "mirror",
           .help = "Inspect and repair disks that are mirrored between two nodes",
           .subcommands = commands}};
}

}  // namespace clusterd::ctl
