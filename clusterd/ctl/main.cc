// clusterctl: everything a person or a script does with a cluster.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <functional>
#include <iostream>
#include <string>

#include "clusterd/base/rfc3339.h"
#include "clusterd/ctl/apply.h"
#include "clusterd/ctl/discover.h"
#include "clusterd/ctl/doctor.h"
#include "clusterd/ctl/evidence.h"
#include "clusterd/ctl/export.h"
#include "clusterd/ctl/fence_test.h"
#include "clusterd/ctl/plan.h"
#include "clusterd/ctl/post_mortem.h"
#include "clusterd/ctl/rebalance.h"
#include "clusterd/ctl/session.h"
#include "clusterd/ctl/show.h"
#include "clusterd/ctl/watch.h"

namespace clusterd::ctl {
namespace {

// Set by the chosen command; runs after everything was parsed.
using Run = std::function<int(const Options&)>;

int print(const std::string& text) {
  std::fputs(text.c_str(), stdout);
  return 0;
}

void add_reading(CLI::App& app, Run& run) {
  auto* status = app.add_subcommand("status", "nodes, VMs, and what is under way and why");
  static bool again = false;
  status->add_flag("--watch", again, "again every second");
  status->callback([&run] {
    run = [](const Options& options) {
      if (again) return watch_status(options);
      return read(options, GetStatus{},
                  [&](const Json& json) { print(show_status(json, options.terminal)); });
    };
  });
  auto* get = app.add_subcommand("get", "nodes, vms or the stored configuration");
  static std::string what;
  get->add_option("what", what)->required()->check(CLI::IsMember({"nodes", "vms", "config"}));
  get->callback([&run] {
    run = [](const Options& options) {
      if (what == "config") {
        return read(options, GetConfiguration{},
                    [](const Json& json) { print(json.dump(2) + "\n"); });
      }
      return read(options, GetStatus{}, [](const Json& json) {
        print(what == "nodes" ? show_nodes(json) : show_vms(json));
      });
    };
  });
  auto* explain = app.add_subcommand("explain", "why a VM is where it is, or does not run");
  auto* vm = explain->add_subcommand("vm", "one VM");
  static std::string name;
  vm->add_option("name", name)->required();
  explain->require_subcommand(1);
  vm->callback([&run] {
    run = [](const Options& options) {
      return read(options, ExplainVm{name}, [](const Json& json) { print(show_explain(json)); });
    };
  });
}

void add_declarations(CLI::App& app, Run& run) {
  static std::string path;
  static bool dry_run = false;
  auto* change = app.add_subcommand("apply", "sends declarations: changes what they mention");
  change->add_option("-f,--file", path, "a file, or a folder of *.yaml files")->required();
  change->add_flag("--dry-run", dry_run, "only show what would change and what would follow");
  change->callback([&run] {
    run = [](const Options& options) { return apply(options, path, dry_run); };
  });
  static std::string kind;
  static std::string name;
  auto* removal = app.add_subcommand("delete", "removes a vm, node, fence-device or profile");
  removal->add_option("kind", kind)
      ->required()
      ->check(CLI::IsMember({"vm", "node", "fence-device", "profile"}));
  removal->add_option("name", name)->required();
  removal->add_flag("--dry-run", dry_run, "only show what would change and what would follow");
  removal->callback([&run] {
    run = [](const Options& options) {
      ApplyConfiguration request;
      if (kind == "vm") request.delete_vms.insert(name);
      if (kind == "node") request.delete_nodes.insert(name);
      if (kind == "fence-device") request.delete_fence_devices.insert(name);
      if (kind == "profile") request.delete_profiles.insert(name);
      return remove(options, std::move(request), dry_run);
    };
  });
}

void add_config(CLI::App& app, Run& run) {
  static std::string folder;
  auto* config = app.add_subcommand("config", "the stored configuration");
  config->require_subcommand(1);
  auto* files = config->add_subcommand("export", "writes it as files that `apply` reads");
  files->add_option("--to", folder, "the folder for them; made if there is none")->required();
  files->callback([&run] {
    run = [](const Options& options) { return export_configuration(options, folder); };
  });
}

void add_forecasts(CLI::App& app, Run& run) {
  static PlanOptions wanted;
  auto* offline = app.add_subcommand("plan", "where everything would go, from files alone");
  offline->add_option("-f,--file", wanted.declarations, "a file, or a folder of *.yaml files")
      ->required();
  offline->add_option("--state", wanted.state, "a saved `status --json`: where things stand");
  offline->add_option("--down", wanted.down, "a node that dies; may be given several times");
  static const std::map<std::string, QuorumDevice> kDevices{{"ffsplit", QuorumDevice::ffsplit},
                                                            {"lms", QuorumDevice::lms}};
  const auto set_device = [](const std::string& name) { wanted.quorum_device = kDevices.at(name); };
  offline->add_option_function<std::string>("--quorum-device", set_device, "assume a quorum device")
      ->check(CLI::IsMember(kDevices));
  offline->add_flag("--rebalance", wanted.rebalance, "which moves of running VMs would pay")
      ->excludes("--down");
  offline->callback([&run] { run = [](const Options& options) { return plan(options, wanted); }; });
  static WhatIf loss;
  auto* live = app.add_subcommand("what-if", "what would happen if nodes died now");
  live->add_option("--down", loss.down, "a node that dies; may be given several times");
  live->add_option("--drain", loss.drain, "a node that is drained; may be given several times");
  live->require_option(1, 2);
  live->callback([&run] {
    run = [](const Options& options) {
      return read(options, loss,
                  [&](const Json& json) { print(show_forecast(json, options.terminal)); });
    };
  });
}

void add_rebalance(CLI::App& app, Run& run) {
  static RebalanceOptions wanted;
  auto* balance = app.add_subcommand("rebalance", "moves running VMs where that pays");
  balance->add_flag("--dry-run", wanted.dry_run, "only show which");
  balance->add_flag("--yes", wanted.yes, "do not ask first");
  balance->callback([&run] {
    run = [](const Options& options) { return rebalance(options, wanted); };
  });
}

void add_doctor(CLI::App& app, Run& run) {
  auto* examine = app.add_subcommand("doctor", "what would fail on the bad night, here and now");
  examine->callback([&run] { run = [](const Options& options) { return doctor(options); }; });
}

void add_discover(CLI::App& app, Run& run) {
  static std::string name;
  static std::string folder = ".";
  auto* found = app.add_subcommand("discover", "VMs that run and that nobody declared");
  auto* adopted = found->add_option("--adopt", name, "write what `apply` needs for this one");
  found->add_option("--to", folder, "the folder for it; this one if not said")->needs(adopted);
  found->callback([&run] {
    run = [](const Options& options) {
      return name.empty() ? discover(options) : adopt(options, name, folder);
    };
  });
}

// Its story begins at its new ring, however much has happened since.
int tell_failover(const Options& options, const Json& failovers, bool markdown) {
  const ControlReply stored = ask(options, GetConfiguration{});
  if (stored.code != ReplyCode::done) return finish(stored);
  const Json settings = Json::parse(stored.json);
  if (!markdown) return print(show_failover(failovers, settings));
  GetHistory since;
  since.newest = 0;
  for (const Json& record : failovers.at("failovers")) {
    since.since = ClusterTime{record.at("ring_at_ms").get<std::int64_t>()};
  }
  const ControlReply events = ask(options, since);
  if (events.code != ReplyCode::done) return finish(events);
  return print(post_mortem(failovers, Json::parse(events.json), settings));
}

int show_one_failover(const Options& options, std::uint64_t id, bool markdown) {
  int told = 0;
  const int code = read(options, GetFailovers{id}, [&](const Json& failovers) {
    told = tell_failover(options, failovers, markdown);
  });
  return code == 0 ? told : code;
}

// Of those from a number on all are shown: who asks so asks on until there are no more.
int show_past(const Options& options, GetHistory wanted) {
  Json all = {{"events", Json::array()}};
  do {
    const ControlReply reply = ask(options, wanted);
    if (reply.code != ReplyCode::done) return finish(reply);
    const Json part = Json::parse(reply.json);
    for (const Json& event : part.at("events")) all["events"].push_back(event);
    all["more"] = part.at("more");
    if (!all["events"].empty()) wanted.after_sequence = all["events"].back().at("sequence");
  } while (wanted.newest == 0 && all.at("more"));
  print(options.json ? all.dump() + "\n" : show_history(all));
  return 0;
}

void add_time(CLI::App& command, const char* name, std::optional<ClusterTime>& into,
              const char* help) {
  const auto read = [name, &into](const std::string& text) {
    into = parse_time(text);
    if (!into) throw CLI::ValidationError(name, "is a time such as 2026-12-17T03:00:00Z");
  };
  command.add_option_function<std::string>(name, read, help);
}

void add_past(CLI::App& app, Run& run) {
  static GetHistory wanted;
  auto* history = app.add_subcommand("history", "what happened");
  auto* after = history->add_option("--after", wanted.after_sequence,
                                    "all events after this number; 0: all there are");
  history->add_option("--newest", wanted.newest, "only so many")
      ->check(CLI::Range(std::uint64_t{1}, GetHistory::kMostEvents))
      ->excludes(after);
  add_time(*history, "--since", wanted.since, "only from this time on");
  add_time(*history, "--until", wanted.until, "only up to this time");
  history->add_option("--vm", wanted.vm, "only of this VM");
  history->add_option("--node", wanted.node, "only of this node");
  history->callback([&run, after] {
    if (after->count() > 0) wanted.newest = 0;
    run = [](const Options& options) { return show_past(options, wanted); };
  });
  auto* failover = app.add_subcommand("failover", "failovers with their phase times");
  failover->require_subcommand(1);
  failover->add_subcommand("list", "all of them")->callback([&run] {
    run = [](const Options& options) {
      return read(options, GetFailovers{}, [](const Json& json) { print(show_failovers(json)); });
    };
  });
  static std::uint64_t id = 0;
  static bool markdown = false;
  auto* show = failover->add_subcommand("show", "one in full");
  show->add_option("id", id)->required();
  show->add_flag("--markdown", markdown, "as a report for people who were not there");
  show->callback([&run] {
    run = [](const Options& options) { return show_one_failover(options, id, markdown); };
  });
}

void add_evidence(CLI::App& vm, Run& run) {
  static std::string name;
  static std::string folder;
  static std::string which;
  auto* kept = vm.add_subcommand("evidence", "how it looked before it was stopped for its health");
  kept->add_option("name", name)->required();
  auto* into = kept->add_option("--to", folder, "write the newest into this folder");
  kept->add_option("--from", which, "... or the one of this name")->needs(into);
  kept->callback([&run] {
    run = [](const Options& options) {
      return folder.empty() ? list_evidence(options, name)
                            : save_evidence(options, name, which, folder);
    };
  });
}

// One order for a VM, or for a group of them; `command` says which.
CLI::App* add_order(CLI::App& parent, VmCommand& command, Run& run, const char* word,
                    VmOrderKind kind, const char* help) {
  auto* order = parent.add_subcommand(word, help);
  order->add_option("name", command.name)->required();
  order->add_flag_callback(
      "--no-wait", [&command] { command.wait = false; }, "do not wait for the outcome");
  order->callback([&command, &run, kind] {
    command.order = kind;
    run = [&command](const Options& options) { return finish(ask(options, command)); };
  });
  return order;
}

void add_vm(CLI::App& app, Run& run) {
  static VmCommand command;
  auto* vm = app.add_subcommand("vm", "orders for one VM");
  vm->require_subcommand(1);
  const auto order = [&](const char* word, VmOrderKind kind, const char* help) {
    return add_order(*vm, command, run, word, kind, help);
  };
  order("start", VmOrderKind::start, "wanted running from now on")
      ->add_option("--not-on", command.to, "you have looked: it does not run on this host");
  order("stop", VmOrderKind::stop, "wanted stopped from now on");
  order("restart", VmOrderKind::restart, "stop, then start");
  order("enable", VmOrderKind::enable, "managed again");
  order("disable", VmOrderKind::disable, "left alone");
  order("migrate", VmOrderKind::migrate, "to another host, while it runs")
      ->add_option("--to", command.to, "the host; else the one that suits best");
  order("stay", VmOrderKind::stay, "ends its migration, if it has not left yet");
  order("release", VmOrderKind::release, "ends a hold: confirms that no copy runs elsewhere");
  add_evidence(*vm, run);
}

void add_groups(CLI::App& app, Run& run) {
  static VmCommand command;
  command.group = true;
  auto* group = app.add_subcommand("group", "orders for all VMs of a group");
  group->require_subcommand(1);
  group->add_subcommand("list", "all groups, and what their VMs do")->callback([&run] {
    run = [](const Options& options) {
      return read(options, GetStatus{}, [](const Json& json) { print(show_groups(json)); });
    };
  });
  add_order(*group, command, run, "start", VmOrderKind::start,
            "wanted running from now on, in their order");
  add_order(*group, command, run, "stop", VmOrderKind::stop,
            "wanted stopped from now on, in their order");
}

bool confirmed(const std::string& name, const std::string& typed, const Options& options) {
  if (!typed.empty()) return typed == name;
  if (!options.terminal) return false;
  std::fprintf(stderr,
               "If %s still runs, its VMs will run twice and destroy their data.\n"
               "Type its name again to confirm that it is off: ",
               name.c_str());
  std::string line;
  std::getline(std::cin, line);
  return line == name;
}

// What a drain would do, then the drain.
int drain(const Options& options, const NodeCommand& command, bool dry_run) {
  // Without a name it is the host's own shutdown that asks: nobody reads what would happen.
  if (command.name.empty()) return finish(ask(options, command));
  WhatIf drained;
  drained.drain.insert(command.name);
  const int foreseen = read(options, drained, [&](Json json) {
    if (command.force) json["drain_refused"] = nullptr;
    print(show_forecast(json, options.terminal));
  });
  if (dry_run || foreseen == static_cast<int>(ReplyCode::unavailable)) return foreseen;
  return finish(ask(options, command));
}

void add_reason(CLI::App& order, NodeCommand& command) {
  order.add_option("--reason", command.reason, "for the history");
}

void add_maintenance(CLI::App& node, NodeCommand& command, Run& run) {
  static bool dry_run = false;
  static bool no_wait = false;
  auto* empty = node.add_subcommand("drain", "its VMs leave it, and it gets none until `resume`");
  empty->add_option("name", command.name, "the node; not given: the one you are on");
  empty->add_flag("--until-boot", command.until_boot, "the drain ends when it has booted again");
  empty->add_flag("--dry-run", dry_run, "only show where everybody would go, and who would stay")
      ->needs("name");
  empty->add_flag("--no-wait", no_wait, "do not wait until everybody has left");
  empty->add_flag("--force", command.force, "although the quorum hangs on the drained hosts");
  add_reason(*empty, command);
  empty->callback([&command, &run] {
    command.order = NodeOrderKind::drain;
    command.wait = !no_wait;
    run = [&command](const Options& options) { return drain(options, command, dry_run); };
  });
  auto* resume = node.add_subcommand("resume", "ends `drain`");
  resume->add_option("name", command.name)->required();
  resume->callback([&command, &run] {
    command.order = NodeOrderKind::resume;
    run = [&command](const Options& options) { return finish(ask(options, command)); };
  });
}

void add_node(CLI::App& app, Run& run) {
  static NodeCommand command;
  static std::string typed;
  auto* node = app.add_subcommand("node", "orders for one node");
  node->require_subcommand(1);
  auto* fence = node->add_subcommand("fence", "fence a lost node now, brakes or not");
  fence->add_option("name", command.name)->required();
  fence->add_flag("--force", command.force, "although it is alive: its VMs die, and are recovered");
  add_reason(*fence, command);
  fence->callback([&run] {
    command.order = NodeOrderKind::fence;
    run = [](const Options& options) { return finish(ask(options, command)); };
  });
  add_maintenance(*node, command, run);
  auto* cancel = node->add_subcommand("cancel-fence", "end its fence, and begin no other one");
  cancel->add_option("name", command.name)->required();
  add_reason(*cancel, command);
  cancel->callback([&run] {
    command.order = NodeOrderKind::cancel_fence;
    run = [](const Options& options) { return finish(ask(options, command)); };
  });
  auto* dead = node->add_subcommand("confirm-dead", "your word that a lost node is off");
  dead->add_option("name", command.name)->required();
  dead->add_option("--confirm", typed, "the name again, instead of typing it");
  dead->add_flag("--force", command.force,
                 "although something speaks against it: you have seen that it is off");
  add_reason(*dead, command);
  dead->callback([&run] {
    command.order = NodeOrderKind::confirm_dead;
    run = [](const Options& options) {
      if (confirmed(command.name, typed, options)) return finish(ask(options, command));
      std::fprintf(stderr, "not confirmed: nothing was done; in a script add --confirm %s\n",
                   command.name.c_str());
      return static_cast<int>(ReplyCode::refused);
    };
  });
}

// With a name only that node is shown, and the exit code says whether its daemon may be restarted.
int upgrade_check(const Options& options, const std::string& name) {
  const ControlReply reply = ask(options, GetStatus{});
  if (reply.code != ReplyCode::done) return finish(reply);
  Json status = Json::parse(reply.json);
  Json& nodes = status.at("nodes");
  const auto other = [&](const Json& node) { return !name.empty() && node.at("name") != name; };
  nodes.erase(std::remove_if(nodes.begin(), nodes.end(), other), nodes.end());
  if (nodes.empty()) return finish({ReplyCode::refused, "there is no node " + name, {}, false});
  print(options.json ? Json{{"nodes", nodes}}.dump() + "\n" : show_upgrade(status));
  const bool may = name.empty() || nodes.at(0).at("restart_brake") == "";
  return static_cast<int>(may ? ReplyCode::done : ReplyCode::refused);
}

void add_power(CLI::App& app, ClusterCommand& order, Run& run) {
  auto* cluster = app.add_subcommand("cluster", "orders for all VMs together");
  cluster->require_subcommand(1);
  static bool no_wait = false;
  auto* shutdown = cluster->add_subcommand(
      "shutdown", "stops every VM, those last that others start after; none starts until `start`");
  shutdown->add_option("--reason", order.reason, "what for; everybody sees it");
  shutdown->add_flag("--no-wait", no_wait, "do not wait until every VM is stopped");
  shutdown->callback([&order, &run] {
    order.order = ClusterOrderKind::shutdown;
    order.wait = !no_wait;
    run = [&order](const Options& options) { return finish(ask(options, order)); };
  });
  auto* start = cluster->add_subcommand("start", "ends `shutdown`: the VMs start in their order");
  start->callback([&order, &run] {
    order.order = ClusterOrderKind::start;
    run = [&order](const Options& options) { return finish(ask(options, order)); };
  });
  static std::string name;
  auto* upgrade = cluster->add_subcommand("upgrade-check",
                                          "whose daemon may be restarted now, and its version");
  upgrade->add_option("name", name, "only of this node");
  upgrade->callback(
      [&run] { run = [](const Options& options) { return upgrade_check(options, name); }; });
}

void add_cluster(CLI::App& app, Run& run) {
  static InitCluster init;
  auto* found = app.add_subcommand("init", "founds the cluster, once");
  found->add_option("name", init.name)->required();
  found->callback([&run] {
    run = [](const Options& options) { return finish(ask(options, init)); };
  });
  static RecoverCluster recover;
  auto* accept = app.add_subcommand("recover", "your word after an untrusted cold start");
  accept->add_option("--accept-state", recover.node, "the node whose state is to be believed")
      ->required();
  accept->callback([&run] {
    run = [](const Options& options) { return finish(ask(options, recover)); };
  });
  static ClusterCommand order;
  auto* disarm = app.add_subcommand("disarm", "no automatic action until `arm`");
  disarm->add_option("--reason", order.reason, "what for; everybody sees it");
  disarm->callback([&run] {
    order.order = ClusterOrderKind::disarm;
    run = [](const Options& options) { return finish(ask(options, order)); };
  });
  auto* arm = app.add_subcommand("arm", "ends `disarm`");
  arm->callback([&run] {
    order.order = ClusterOrderKind::arm;
    run = [](const Options& options) { return finish(ask(options, order)); };
  });
  add_power(app, order, run);
  static TestFencing test;
  auto* fence = app.add_subcommand("fence-test", "asks every fence device for its status");
  fence->add_option("node", test.node, "only of this node");
  fence->callback(
      [&run] { run = [](const Options& options) { return fence_test(options, test); }; });
}

}  // namespace
}  // namespace clusterd::ctl

int main(int argc, char** argv) {
  using namespace clusterd::ctl;
  Options options;
  Run run;
  std::int64_t timeout_s = 120;
  CLI::App app{"clusterctl: clusters of virtual machines that survive their hosts"};
  app.require_subcommand(1);
  app.fallthrough();
  app.add_flag("--json", options.json, "stable JSON instead of tables");
  app.add_option("--run-dir", options.run_dir, "the directory of the daemon's control sockets");
  app.add_option("--timeout", timeout_s, "seconds to wait for the outcome of a change")
      ->check(CLI::Range(1, 86400));
  add_reading(app, run);
  add_declarations(app, run);
  add_config(app, run);
  add_forecasts(app, run);
  add_rebalance(app, run);
  add_doctor(app, run);
  add_discover(app, run);
  add_past(app, run);
  add_vm(app, run);
  add_groups(app, run);
  add_node(app, run);
  add_cluster(app, run);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    // A mistyped word is told as such, not as what is missing for want of it.
    const auto unknown = app.remaining(true);
    if (dynamic_cast<const CLI::RequiredError*>(&error) != nullptr && !unknown.empty()) {
      std::fprintf(stderr, "there is no '%s' here; --help tells what there is\n",
                   unknown.front().c_str());
      return static_cast<int>(clusterd::ReplyCode::usage);
    }
    return app.exit(error) == 0 ? 0 : static_cast<int>(clusterd::ReplyCode::usage);
  }
  options.terminal = isatty(STDOUT_FILENO) == 1;
  options.timeout = clusterd::Duration(timeout_s * 1000);
  return run(options);
}
