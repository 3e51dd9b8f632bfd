// Plans an update from the arguments and from the records on the hosts.
#include "clusterd/ctl/update/update.h"

#include <algorithm>
#include <fstream>
#include <tuple>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/update/update_run.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/scripting.h"
#include "clusterd/notices/setup.h"
#include "clusterd/notices/update.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::ctl::update {
namespace {

struct UpdateArguments {
  UpdateRequest request;
  bool resume = false;
  bool after_boot = false;
  bool dry_run = false;
};

bool is_in_progress(const UpdateRecord& record) {
  return record.phase != UpdatePhase::pending && record.phase != UpdatePhase::done;
}

class UpdatePlanner {
 public:
  UpdatePlanner(const Options& options, const UpdateArguments& arguments)
      : options_(options), arguments_(arguments) {}

  int run() {
    inspect_hosts();
    if (rejections_.empty()) read_records();
    if (rejections_.empty()) arguments_.resume ? continue_last() : begin_new();
    if (rejections_.empty()) select_hosts();
    if (rejections_.empty()) check_hosts();
    if (!rejections_.empty()) return reject_all();
    std::vector<std::string> order;
    for (const UpdateHost& host : plan_.hosts) {
      if (host.record.phase != UpdatePhase::done) order.push_back(host.name);
    }
    if (order.empty()) return run_update_plan(options_, plan_, leases_);
    if (arguments_.resume) findings_.push_back(notice::update_continues(plan_.request.started));
    findings_.insert(findings_.begin(),
                     notice::update_plan(order, plan_.request.command, plan_.request.reboot));
    if (arguments_.dry_run) {
      findings_.push_back(notice::setup_nothing_changed());
      return finish(options_, {ReplyCode::done, findings_}, update_details(plan_));
    }
    for (const Notice& finding : findings_) print_progress(options_, finding);
    if (!ask_to_confirm(options_, "Update these nodes, one at a time?")) {
      rejections_.push_back(notice::update_not_confirmed());
      return reject_all();
    }
    announce_to_other_hosts();
    if (!rejections_.empty()) return reject_all();
    print_progress(options_, notice::update_how_to_resume());
    return run_update_plan(options_, plan_, leases_);
  }

 private:
  int reject_all() {
    rejections_.push_back(notice::setup_nothing_changed());
    return finish(options_, {ReplyCode::rejected, rejections_});
  }

  void reject_host(const std::string& host, const Error& error) {
    rejections_.push_back(notice::setup_host_unusable(host, error.message));
  }

  corosync::CorosyncConf read_conf() {
    if (options_.host.empty()) return corosync::CorosyncConf::of_this_host();
    setup::Target host;
    host.destination = options_.host.substr(options_.host.find('@') + 1);
    const auto output = setup::run_action(host, {"inspect"});
    output ? setup::read_inspection(host, output.value())
           : reject_host(host.destination, output.error());
    return host.conf;
  }

  // Uses the first daemon that has the current state, because that of one node may be down.
  void read_status(const std::map<std::uint32_t, std::variant<setup::Target, Notice>>& inspected) {
    for (const auto& [id, inspection] : inspected) {
      const auto* target = std::get_if<setup::Target>(&inspection);
      if (target == nullptr) {
        rejections_.push_back(std::get<Notice>(inspection));
      } else if (const auto status = call_clusterctl({target->node.name, *target}, {"status"});
                 !status) {
        reject_host(target->node.name, status.error());
      } else if (!status.value().at("cluster").at("synced").get<bool>()) {
        reject_host(target->node.name, Error{render(notice::setup_not_synced())});
      } else {
        status_ = status.value();
        return rejections_.clear();
      }
    }
  }

  // A node that is down may be unreachable, as long as it is not to be updated.
  void inspect_hosts() {
    if (const auto rejection = setup::reject_on_satellite())
      return rejections_.push_back(*rejection);
    const corosync::CorosyncConf conf = read_conf();
    if (!rejections_.empty()) return;
    if (!conf.lists_nodes()) return rejections_.push_back(notice::setup_no_cluster());
    std::map<std::uint32_t, std::variant<setup::Target, Notice>> inspected;
    for (const corosync::CorosyncNode& node : conf.all_nodes()) {
      inspected.emplace(node.id, setup::inspect_node(node));
    }
    read_status(inspected);
    if (!rejections_.empty()) return;
    std::string own_id;
    std::getline(std::ifstream("/etc/machine-id"), own_id);
    for (const Json& node : status_.at("nodes")) {
      const auto found = inspected.find(node.at("id").get<std::uint32_t>());
      if (found == inspected.end()) continue;
      const std::string name = field(node, "name");
      const bool is_up = field(node, "state") == "online" || is_drained(status_, name);
      names_.insert(name);
      if (is_up) plan_.members.insert(name);
      if (const auto* target = std::get_if<setup::Target>(&found->second)) {
        reachable_.push_back({name, *target, target->machine_id == own_id});
      } else if (is_up) {
        rejections_.push_back(std::get<Notice>(found->second));
      } else {
        unreachable_.emplace(name, std::get<Notice>(found->second));
      }
    }
    choose_voter();
  }

  // A satellite takes no commands. The chosen voter is a member, so it must be up at every step.
  void choose_voter() {
    const auto voter = std::ranges::find_if(reachable_, [&](const UpdateHost& host) {
      return host.ssh->node.kind == NodeKind::voter && plan_.members.contains(host.name);
    });
    if (voter == reachable_.end()) return;
    for (UpdateHost& host : reachable_) {
      if (host.ssh->node.kind == NodeKind::satellite) host.voter = voter->ssh;
    }
  }

  // All updates lock the hosts in the same order, so one of two gets all locks.
  void read_records() {
    for (const UpdateHost& host : reachable_) {
      const Status locked = arguments_.dry_run ? ok_status() : leases_.acquire(host);
      if (locked) continue;
      return rejections_.push_back(notice::setup_lock_failed(host.name, locked.error().message));
    }
    for (UpdateHost& host : reachable_) {
      const auto state = read_host_state(host);
      if (!state) return reject_host(host.name, state.error());
      host.record = state.value().record;
      if (host.record.request.started > last_.started) last_ = host.record.request;
      if (state.value().command_runs && !arguments_.resume) {
        rejections_.push_back(notice::update_command_busy(host.name));
      }
    }
  }

  void continue_last() {
    if (last_.nodes.empty()) return rejections_.push_back(notice::update_none());
    plan_.request = last_;
    plan_.request.force = last_.force || arguments_.request.force;
    std::erase_if(plan_.request.nodes, [&](const auto& name) { return !names_.contains(name); });
  }

  void begin_new() {
    plan_.request = arguments_.request;
    plan_.request.started = std::max(wall_now(), last_.started + Duration(1));
    if (plan_.request.nodes.empty()) plan_.request.nodes = names_;
    for (const std::string& name : plan_.request.nodes) {
      if (!names_.contains(name)) rejections_.push_back(notice::unknown_node(name, names_));
    }
    if (std::ranges::any_of(reachable_, [&](const UpdateHost& host) {
          return host.record.request.started == last_.started &&
                 host.record.phase != UpdatePhase::done;
        })) {
      findings_.push_back(notice::update_replaces(last_.started));
    }
  }

  // The node at which a replaced update has stopped comes first, and must be as sound as before
  // that update. Its drain must not be mistaken for one by the operator.
  void inherit_progress(UpdateHost& host) {
    UpdateRecord& record = host.record;
    const bool drained = is_drained(status_, host.name);
    if (record.phase == UpdatePhase::returning) record.keep_drained = drained;
    record.phase = is_in_progress(record) ? UpdatePhase::started : UpdatePhase::pending;
    record.boot_before_reboot.clear();
    if (record.phase == UpdatePhase::started && drained && !record.keep_drained) {
      findings_.push_back(notice::update_ends_drain(host.name));
    }
  }

  // Lets --resume find this update on any host, even while all selected ones are unreachable.
  void announce_to_other_hosts() {
    for (UpdateHost& host : reachable_) {
      if (plan_.request.nodes.contains(host.name) || is_in_progress(host.record)) continue;
      host.record = {.request = plan_.request, .phase = UpdatePhase::done};
      if (const Status saved = save_record(host); !saved) reject_host(host.name, saved.error());
    }
  }

  // Gives each selected host its record for this update, and sorts the hosts.
  void select_hosts() {
    plan_.request.timeout = options_.timeout;
    for (const auto& [name, failure] : unreachable_) {
      if (plan_.request.nodes.contains(name)) rejections_.push_back(failure);
    }
    for (UpdateHost host : reachable_) {
      if (!plan_.request.nodes.contains(host.name)) continue;
      UpdateRecord& record = host.record;
      if (record.request.started != plan_.request.started) {
        inherit_progress(host);
      }
      record.request = plan_.request;
      plan_.hosts.push_back(std::move(host));
    }
    std::ranges::sort(plan_.hosts, {}, [](const UpdateHost& host) {
      return std::tuple(host.record.phase != UpdatePhase::done, !is_in_progress(host.record),
                        host.is_this_host, host.name);
    });
  }

  // Finds the obstacles of all nodes before the first one is touched. While a node is in progress,
  // the forecasts for the others would be wrong, and only the check before each drain applies.
  void check_hosts() {
    if (std::ranges::any_of(plan_.hosts, is_in_progress, &UpdateHost::record)) {
      return findings_.push_back(notice::update_without_forecasts());
    }
    std::vector<std::string> without_reserve;
    for (const UpdateHost& host : plan_.hosts) {
      if (host.record.phase == UpdatePhase::done) continue;
      const auto outlook = query_outlook(plan_, host);
      if (!outlook) return reject_host(host.name, outlook.error());
      const auto& [status, forecast, blockers] = outlook.value();
      rejections_.insert(rejections_.end(), blockers.begin(), blockers.end());
      if (is_drained(status, host.name))
        findings_.push_back(notice::update_stays_drained(host.name));
      const std::set<std::string> stopped = stopped_vms(forecast);
      if (!stopped.empty()) findings_.push_back(notice::update_stops_vms(host.name, stopped));
      const Json& reserve = forecast.at("reserve");
      if (!reserve.is_null() && !reserve.at("ok").get<bool>()) without_reserve.push_back(host.name);
    }
    if (!without_reserve.empty())
      findings_.push_back(notice::update_breaks_reserve(without_reserve));
  }

  const Options& options_;
  const UpdateArguments& arguments_;
  HostLeases leases_;
  Json status_;
  std::set<std::string> names_;  // of all nodes
  std::vector<UpdateHost> reachable_;
  std::map<std::string, Notice> unreachable_;
  UpdateRequest last_;  // of the newest record
  UpdatePlan plan_;
  std::vector<Notice> findings_;
  std::vector<Notice> rejections_;
};

// Completes the update of this host's node without SSH, whose keys may have belonged to the
// administrator's session. clusterd-update.service holds the host's lock meanwhile.
int complete_after_boot(Options options) {
  const auto state = read_host_state({});
  if (!state) return reject(options, notice::update_host_error("This host", state.error().message));
  const UpdateRecord& record = state.value().record;
  if (record.phase != UpdatePhase::updated || record.boot_before_reboot == state.value().boot) {
    return finish(options, {ReplyCode::done, {notice::update_none()}});
  }
  options.timeout = record.request.timeout;
  HostLeases none;
  return run_update_plan(options, {record.request, {{record.node, std::nullopt, true, record}}, {}},
                         none);
}

}  // namespace
}  // namespace clusterd::ctl::update

namespace clusterd::ctl {

Command cluster_update_command() {
  static update::UpdateArguments given;
  return {
      "update",
      "Drain, update and reboot the hosts one after the other, over SSH",
      {{"name", &given.request.nodes, "Names of the nodes (default: all)"},
       {"--run", &given.request.command, "Shell command to run as root on each drained host"},
       {.name = "--reboot",
        .target = &given.request.reboot,
        .help = "Whether to reboot each host (default: auto, if it needs a reboot)",
        .choices = {"auto", "always", "never"}},
       {"--force", &given.request.force,
        "Update even if powering off all drained nodes would lose quorum, or if an earlier update "
        "has left a node with a fault"},
       {.name = "--resume",
        .target = &given.resume,
        .help = "Continue the last update, or confirm that it is complete",
        .excludes = {"name", "--run", "--reboot"}},
       {"--dry-run", &given.dry_run, "Only check the nodes, and show the plan"},
       {.name = "--after-boot",
        .target = &given.after_boot,
        .help = "Complete the update of this host, as clusterd-update.service does",
        .excludes = {"name", "--run", "--reboot", "--force", "--resume", "--dry-run"}}},
      [](const Options& options) {
        if (!is_utf8(given.request.command)) {
          return finish(options, {ReplyCode::usage,
                                  {notice::ctl_usage_invalid("--run: expected text in UTF-8")}});
        }
        if (given.after_boot) return update::complete_after_boot(options);
        return update::UpdatePlanner(options, given).run();
      }};
}

}  // namespace clusterd::ctl
