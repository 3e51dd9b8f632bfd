// `clusterctl node`.
#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <thread>
#include <utility>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/host/migration_check.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/cluster/forecast.h"
#include "clusterd/ctl/cluster/node_test.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/selection.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/ctl/status/status.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/replica.h"
#include "clusterd/notices/whatif.h"

namespace clusterd::ctl {
namespace {

// Sends `request` for one node after another, and stops at the first that does not succeed.
ControlReply command_each_node(const Options& options, NodeCommand request,
                               std::set<std::string> names) {
  ControlReply total;
  while (!names.empty() && total.code == ReplyCode::done) {
    request.name = names.extract(names.begin()).value();
    const ControlReply reply = send_request(options, request);
    total.code = reply.code;
    total.notices.insert(total.notices.end(), reply.notices.begin(), reply.notices.end());
  }
  if (total.code != ReplyCode::done)
    total.notices.push_back(notice::ctl_batch_failed(request.name));
  // A request that waits only repeats one that was already sent.
  if (!names.empty() && !request.wait) total.notices.push_back(notice::ctl_batch_not_sent(names));
  return total;
}

// Returns nullopt if the id is unknown.
std::optional<NodeId> local_node_id() {
  const auto satellite = corosync::read_satellite_id();
  if (!satellite) return std::nullopt;
  if (satellite.value()) return satellite.value();
  const auto settings = corosync::read_corosync_settings();
  return settings ? std::optional(settings.value().self) : std::nullopt;
}

// Returns the name of this host's node, or an empty string if it is unknown.
std::string local_node_name(const Options& options) {
  const auto self = local_node_id();
  const auto fetched = fetch_status(options);
  const auto* status = std::get_if<StatusReport>(&fetched);
  if (!self || status == nullptr) return "";
  const auto node = std::ranges::find(status->nodes, *self, &NodeReport::id);
  return node == status->nodes.end() ? "" : node->name;
}

// Rehearses the migrations in the forecast `json` for `question`, as `doctor` does, and updates it.
// A drain tries another target after a failure, so the forecast is then repeated without that one.
// Without root's keys nothing can be rehearsed, which is reported.
void rehearse_drain(const Options& options, WhatIf question, Json& json) {
  if (json.at("migrations").empty()) return;
  const auto stored = fetch_configuration(options);
  const auto* config = std::get_if<Configuration>(&stored);
  if (config == nullptr || ::geteuid() != 0) {
    json.at("drain_warnings").push_back(notice_json(notice::drain_transport_unchecked()));
    return;
  }
  const std::string self = local_node_name(options);
  std::map<std::pair<std::string, std::string>, bool> works;  // by source and target
  std::vector<Notice> problems;
  while (true) {
    std::map<std::string, std::set<std::string>> untested;  // targets by source
    const auto forecast = read_report<ForecastReport>(json);
    for (const MigrationReport& one : forecast.migrations) {
      if (works.try_emplace({one.from, one.to}).second) untested[one.from].insert(one.to);
    }
    const std::size_t known = question.unreachable.size();
    for (auto& [source, targets] : untested) {
      const auto paths = host::check_migration_paths(*config, self, source, targets);
      if (!paths.tested) problems.push_back(notice::drain_transport_unchecked());
      for (const std::string& target :
           paths.tested ? paths.reachable
                        : std::vector<std::string>(targets.begin(), targets.end())) {
        works.at({source, target}) = true;
        targets.erase(target);
      }
      question.unreachable.merge(targets);
      problems.insert(problems.end(), paths.problems.begin(), paths.problems.end());
    }
    if (question.unreachable.size() == known) break;
    const ControlReply repeated = send_request(options, question);
    if (repeated.payload.empty()) break;
    json = Json::parse(repeated.payload);
  }
  const auto has_path = [&](const MigrationReport& one) { return works.at({one.from, one.to}); };
  const bool succeeds = std::ranges::all_of(read_report<ForecastReport>(json).migrations, has_path);
  if (!succeeds) json.at("feasible") = false;
  for (const Notice& problem : problems) {
    json.at(succeeds ? "drain_warnings" : "drain_problems").push_back(notice_json(problem));
  }
}

// Prints the forecast for the drain, and then drains the nodes.
int drain_nodes(const Options& options, NodeCommand request, const std::set<std::string>& names,
                bool dry_run) {
  bool loses_quorum = false;
  // The forecast is printed as in run_query(), but is also needed with --json.
  const ControlReply predicted = send_request(options, WhatIf{.drain = names});
  if (predicted.payload.empty()) {
    const int code = finish(options, predicted);
    if (dry_run || names.size() > 1 || predicted.code == ReplyCode::unavailable) return code;
  } else {
    Json json = Json::parse(predicted.payload);
    if (dry_run) rehearse_drain(options, WhatIf{.drain = names}, json);
    if (request.force) json.at("drain_rejected") = nullptr;
    const auto forecast = read_report<ForecastReport>(json);
    loses_quorum = forecast.drain_rejected.has_value();
    options.json ? print_json(json) : print_text(format_forecast(forecast, options));
    const bool succeeds = forecast.feasible && !loses_quorum;
    if (dry_run) return exit_code(succeeds ? ReplyCode::done : ReplyCode::rejected);
  }
  if (names.size() == 1) {
    request.name = *names.begin();
    return run_command(options, request);
  }
  if (loses_quorum) return reject(options, notice::ctl_batch_not_sent(names));
  // All drains are admitted before the wait, so that few VMs move to a node that is drained next.
  const bool waits = std::exchange(request.wait, false);
  const ControlReply admitted = command_each_node(options, request, names);
  if (!waits || admitted.code != ReplyCode::done) return finish(options, admitted);
  request.wait = true;
  ControlReply drained = command_each_node(options, request, names);
  drained.notices.insert(drained.notices.begin(), admitted.notices.begin(), admitted.notices.end());
  return finish(options, drained);
}

// A daemon that was restarted just before the shutdown, as by an upgrade, needs a moment to join. A
// host without quorum does not wait, because it may be the last one of a cluster that is powered
// off.
int drain_for_shutdown(const Options& options, NodeCommand request) {
  using std::chrono::steady_clock;
  const auto deadline = steady_clock::now() + std::chrono::seconds(15);
  request.this_node = true;
  while (true) {
    const ControlReply reply = send_request(options, request);
    const bool may_join = reply.code == ReplyCode::unavailable &&
                          std::ranges::none_of(reply.notices, [](const Notice& cause) {
                            return cause == notice::waiting_for_quorum;
                          });
    if (!may_join || steady_clock::now() >= deadline) return finish(options, reply);
    std::this_thread::sleep_for(std::chrono::milliseconds(500));
  }
}

// Drains or undrains the selected nodes. Nothing is sent if the selection is invalid.
int command_nodes(const Options& options, NodeCommand request, const NameSelection& selection,
                  bool dry_run) {
  const bool drains = request.kind == NodeCommandKind::drain;
  if (request.for_shutdown) return drain_for_shutdown(options, request);
  if (request.this_node) return run_command(options, request);
  std::set<std::string> names = selection.names;
  if (names.size() != 1) {
    const auto selected = query_selected(options, Selectable::nodes, selection);
    if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
    names = selected_names(std::get<StatusReport>(selected), Selectable::nodes);
    if (names.empty()) return reject(options, notice::ctl_selector_no_match(selection.selector));
  }
  if (drains) return drain_nodes(options, request, names, dry_run);
  if (names.size() > 1) return finish(options, command_each_node(options, request, names));
  request.name = *names.begin();
  return run_command(options, request);
}

// The operator must repeat the node's name, either with --confirm or at the prompt.
int confirm_node_dead(const Options& options, const NodeCommand& request,
                      std::string repeated_name) {
  if (repeated_name.empty()) {
    repeated_name = prompt(
        options, fmt::format("If {0} is still running, its VMs will run twice and corrupt their "
                             "disks.\nType the node's name to confirm that {0} is powered off: ",
                             request.name));
  }
  if (repeated_name.empty() || repeated_name != request.name) {
    return reject(options, notice::ctl_death_not_confirmed(request.name));
  }
  return run_command(options, request);
}

Command node_condition_command() {
  static NodeCommand request;
  const auto send = [](NodeCommandKind kind) {
    return [kind](const Options& options) {
      request.kind = kind;
      return run_command(options, request);
    };
  };
  const Argument name{"name", &request.name, "Name of the node", true};
  const Argument subject{"condition", &request.condition, "Name of the condition", true};
  const Commands condition{
      {"set",
       "Report a fault of a node, to which the policy for external conditions applies",
       {name, subject, {"--reason", &request.reason, "Description of the fault"}},
       send(NodeCommandKind::set_condition)},
      {"clear",
       "Report that the fault of an external condition has ended",
       {name, subject},
       send(NodeCommandKind::clear_condition)}};
  return {.name = "condition",
          .help = "Set or clear an external condition of a node",
          .subcommands = condition};
}

}  // namespace

Commands node_commands() {
  static NodeCommand request;
  static std::string repeated_name;
  static NameSelection selection;
  static bool dry_run = false;
  static bool no_wait = false;
  const auto send = [](NodeCommandKind kind) {
    return [kind](const Options& options) {
      request.kind = kind;
      return run_command(options, request);
    };
  };
  const auto drain = [](const Options& options) {
    request.kind = NodeCommandKind::drain;
    request.wait = !no_wait;
    return command_nodes(options, request, selection, dry_run);
  };
  const auto undrain = [](const Options& options) {
    request.kind = NodeCommandKind::undrain;
    return command_nodes(options, request, selection, false);
  };
  const auto confirm_dead = [](const Options& options) {
    request.kind = NodeCommandKind::confirm_dead;
    return confirm_node_dead(options, request, repeated_name);
  };
  const Argument name{
      .name = "name", .target = &request.name, .help = "Name of the node", .required = true};
  const Argument reason{"--reason", &request.reason, "Reason to record in the history"};
  const Commands node{
      list_command(Selectable::nodes),
      {"fence",
       "Fence a lost node now, even if automatic fencing is suspended",
       {name,
        {"--force", &request.force,
         "Fence the node even if it is online; its VMs crash and are recovered"},
        reason},
       send(NodeCommandKind::fence)},
      {"drain",
       "Put a node in maintenance mode and migrate its VMs to other nodes",
       {{"name", &selection.names, "Names of one or more nodes"},
        selector_argument(selection),
        {"--until-boot", &request.until_boot, "End maintenance mode when the node has rebooted"},
        {"--dry-run", &dry_run, "Only show which VMs would leave and which would remain"},
        {.name = "--this-node",
         .target = &request.this_node,
         .help = "Drain the node on which the daemon runs, instead of a named one",
         .excludes = {"name", "--selector", "--dry-run"}},
        {.name = "--for-shutdown",
         .target = &request.for_shutdown,
         .help = "Announce that this host is shutting down, and drain it until its next boot",
         .excludes = {"name", "--selector", "--dry-run"}},
        {"--no-wait", &no_wait, "Do not wait until the VMs have left"},
        {"--force", &request.force,
         "Drain even if powering off all drained nodes would lose quorum"},
        reason},
       drain},
      {"undrain",
       "Take a node out of maintenance mode",
       {{"name", &selection.names, "Names of one or more nodes"}, selector_argument(selection)},
       undrain},
      {"cancel-fence",
       "Cancel the fencing of a node, and do not retry it automatically",
       {name, reason},
       send(NodeCommandKind::cancel_fence)},
      {"confirm-dead",
       "Confirm that a lost node is powered off, so that its VMs can be recovered",
       {name,
        {"--confirm", &repeated_name, "Repeat the name of the node here instead of at the prompt"},
        {"--force", &request.force,
         "Confirm even if there are signs that the node is still running"},
        reason},
       confirm_dead},
      node_condition_command(),
      node_test_command(),
      node_record_test_command(),
      node_add_command(),
      node_remove_command()};
  return {{.name = "node", .help = "List, add, remove, drain or fence nodes", .subcommands = node}};
}

}  // namespace clusterd::ctl
