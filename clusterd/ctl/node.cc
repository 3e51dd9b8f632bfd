// `clusterctl node`.
#include <fmt/core.h>

#include "clusterd/ctl/command.h"
#include "clusterd/ctl/forecast.h"
#include "clusterd/ctl/setup.h"
#include "clusterd/notices/ctl.h"

namespace clusterd::ctl {
namespace {

// Prints the forecast for the drain, and then drains the node.
int drain_node(const Options& options, const NodeCommand& request, bool dry_run) {
  // clusterd-drain.service omits the name during a host shutdown, where a forecast has no reader.
  if (request.name.empty()) return run_command(options, request);
  const int code = run_query(options, WhatIf{.drain = {request.name}}, [&](Json forecast) {
    if (request.force) forecast["drain_rejected"] = nullptr;
    return format_forecast(forecast, options.terminal);
  });
  if (dry_run || code == exit_code(ReplyCode::unavailable)) return code;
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

}  // namespace

Commands node_commands() {
  static NodeCommand request;
  static std::string repeated_name;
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
    return drain_node(options, request, dry_run);
  };
  const auto confirm_dead = [](const Options& options) {
    request.kind = NodeCommandKind::confirm_dead;
    return confirm_node_dead(options, request, repeated_name);
  };
  const Argument name{
      .name = "name", .target = &request.name, .help = "Name of the node", .required = true};
  const Argument reason{"--reason", &request.reason, "Reason to record in the history"};
  const Commands node{
      {"fence",
       "Fence a lost node now, even if automatic fencing is suspended",
       {name,
        {"--force", &request.force,
         "Fence the node even if it is online; its VMs crash and are recovered"},
        reason},
       send(NodeCommandKind::fence)},
      {"drain",
       "Put a node in maintenance mode and migrate its VMs to other nodes",
       {{"name", &request.name, "Name of the node (default: this node)"},
        {"--until-boot", &request.until_boot, "End maintenance mode when the node has rebooted"},
        {.name = "--dry-run",
         .target = &dry_run,
         .help = "Only show which VMs would leave and which would remain",
         .needs = "name"},
        {"--no-wait", &no_wait, "Do not wait until the VMs have left"},
        {"--force", &request.force,
         "Drain even if powering off all drained nodes would lose quorum"},
        reason},
       drain},
      {"undrain", "Take a node out of maintenance mode", {name}, send(NodeCommandKind::undrain)},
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
      node_add_command(),
      node_remove_command()};
  return {{.name = "node", .help = "Add, remove, drain or fence a node", .subcommands = node}};
}

}  // namespace clusterd::ctl
