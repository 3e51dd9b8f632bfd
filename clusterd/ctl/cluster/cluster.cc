// The commands that affect the whole cluster: `init`, `recover`, `disarm`, `arm` and `cluster`.
#include <fmt/core.h>

#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/notices/core.h"

namespace clusterd::ctl {
namespace {

std::string format_upgrade_check(const Json& nodes, const Json& cluster) {
  Table table({"NODE", "VERSION", "FEATURE LEVEL", "STATE", "SAFE TO RESTART DAEMON"});
  for (const Json& node : nodes) {
    const std::string blocker = field(node, "restart_blocked_by");
    table.add({field(node, "name"), field(node, "version", "-"), field(node, "feature_level", "-"),
               field(node, "state"), blocker.empty() ? "yes" : "no: " + blocker});
  }
  return fmt::format(
      "{}The cluster uses feature level {}. It rises when all nodes support a higher one\n",
      table.str(), field(cluster, "feature_level"));
}

// With a `name`, shows only that node, and fails if its daemon should not be restarted now.
int run_upgrade_check(const Options& options, const std::string& name) {
  const ControlReply reply = send_request(options, GetStatus{});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  const Json status = Json::parse(reply.payload);
  Json nodes = Json::array();
  std::vector<std::string> known;
  for (const Json& node : status.at("nodes")) {
    known.push_back(field(node, "name"));
    if (name.empty() || known.back() == name) nodes.push_back(node);
  }
  if (nodes.empty()) return reject(options, notice::unknown_node(name, known));
  if (options.json) {
    print_json({{"nodes", nodes}});
  } else {
    print_text(format_upgrade_check(nodes, status.at("cluster")));
  }
  const bool may_restart = name.empty() || nodes.at(0).at("restart_blocked_by").is_null();
  return may_restart ? 0 : exit_code(ReplyCode::rejected);
}

}  // namespace

Commands cluster_commands() {
  static std::string name;
  static std::string reason;
  static bool no_wait = false;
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
      {"shutdown",
       "Stop all VMs in reverse dependency order, until `cluster start`",
       {reason_option, {"--no-wait", &no_wait, "Do not wait until all VMs have stopped"}},
       send(ClusterCommandKind::shutdown)},
      {"start",
       "Start the VMs in dependency order after `cluster shutdown`",
       {},
       send(ClusterCommandKind::start)},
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
             .required = true}},
           [](const Options& options) { return run_command(options, RecoverCluster{name}); }},
          {"disarm",
           "Suspend all automatic actions, including fencing and VM recovery",
           {reason_option},
           send(ClusterCommandKind::disarm)},
          {"arm", "Resume automatic actions after `disarm`", {}, send(ClusterCommandKind::arm)},
          {.name = "cluster",
           .help = "Set up a cluster, stop or start all VMs, or prepare a rolling upgrade",
           .subcommands = cluster}};
}

}  // namespace clusterd::ctl
