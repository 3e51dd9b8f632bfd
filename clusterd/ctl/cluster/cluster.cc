// The commands that affect the whole cluster: `init`, `recover`, `disarm`, `arm` and `cluster`.
#include <fmt/core.h>

#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/ctl/update/update.h"
#include "clusterd/notices/core.h"

namespace clusterd::ctl {
namespace {

std::string format_upgrade_check(const std::vector<NodeReport>& nodes, std::uint32_t level) {
  Table table({"NODE", "VERSION", "FEATURE LEVEL", "STATE", "SAFE TO RESTART DAEMON"});
  for (const NodeReport& node : nodes) {
    table.add({node.name, or_dash(node.version),
               node.feature_level == 0 ? "-" : std::to_string(node.feature_level),
               text_of(node.state),
               node.restart_blocked_by ? "no: " + render(node.restart_blocked_by) : "yes"});
  }
  return fmt::format(
      "{}The cluster uses feature level {}. It rises when all nodes support a higher one\n",
      table.str(), level);
}

// With a `name`, shows only that node, and fails if its daemon should not be restarted now.
int run_upgrade_check(const Options& options, const std::string& name) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& status = std::get<StatusReport>(fetched);
  std::vector<NodeReport> nodes = status.nodes;
  std::erase_if(nodes, [&](const NodeReport& node) { return !name.empty() && node.name != name; });
  if (nodes.empty()) return reject(options, notice::unknown_node(name, names_in(status.nodes)));
  if (options.json) {
    print_json({{"nodes", json_of(nodes)}});
  } else {
    print_text(format_upgrade_check(nodes, status.feature_level));
  }
  const bool may_restart = name.empty() || !nodes.front().restart_blocked_by;
  return may_restart ? 0 : exit_code(ReplyCode::rejected);
}

}  // namespace

Commands cluster_commands() {
  static std::string name;
  static std::string reason;
  static bool no_wait = false;
  static bool keeps = false;
  static bool revokes = false;
  const auto send = [](ClusterCommandKind kind) {
    return [kind](const Options& options) {
      const bool wait = kind == ClusterCommandKind::shutdown && !no_wait;
      return run_command(options, ClusterCommand{kind, reason, wait});
    };
  };
  const Argument reason_option{"--reason", &reason, "Reason to show in the status and the history"};
  const Commands cluster{
      cluster_setup_command(),
      set_secret_command(),
      replace_key_command(),
      replace_certificates_command(),
      {"shutdown",
       "Stop all VMs in reverse dependency order, until `cluster start`",
       {reason_option, {"--no-wait", &no_wait, "Do not wait until all VMs have stopped"}},
       send(ClusterCommandKind::shutdown)},
      {"start",
       "Start the VMs in dependency order after `cluster shutdown`",
       {},
       send(ClusterCommandKind::start)},
      cluster_update_command(),
      {"upgrade-check",
       "Show each node's version and whether its daemon can be restarted now",
       {{"name", &name, "Check only this node"}},
       [](const Options& options) { return run_upgrade_check(options, name); }}};
  return {{"init",
           "Create a new cluster",
           {{.name = "name", .target = &name, .help = "Name of the cluster", .required = true}},
           [](const Options& options) { return run_command(options, InitCluster{name}); }},
          {"recover",
           "Accept an untrusted cluster state after a cold start",
           {{.name = "--accept-state",
             .target = &name,
             .help = "Node whose state to accept",
             .required = true},
            {"--keep-credentials", &keeps, "Keep the tokens and users of that state"},
            {.name = "--revoke-credentials",
             .target = &revokes,
             .help = "Revoke all tokens and users",
             .excludes = {"--keep-credentials"}}},
           [](const Options& options) {
             RecoverCluster request{name};
             if (keeps) request.credentials = RecoveredCredentials::keep;
             if (revokes) request.credentials = RecoveredCredentials::revoke;
             return run_command(options, request);
           }},
          {"disarm",
           "Suspend all automatic actions, including fencing and VM recovery",
           {reason_option},
           send(ClusterCommandKind::disarm)},
          {"arm", "Resume automatic actions after `disarm`", {}, send(ClusterCommandKind::arm)},
          {.name = "cluster",
           .help = "Set up a cluster, update its hosts, or stop or start all VMs",
           .subcommands = cluster}};
}

}  // namespace clusterd::ctl
