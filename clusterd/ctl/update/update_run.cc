#include "clusterd/ctl/update/update_run.h"

#include <thread>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/model/vm/run_failures.h"
#include "clusterd/notices/run_failures.h"
#include "clusterd/notices/setup.h"
#include "clusterd/notices/update.h"

namespace clusterd::ctl::update {
namespace {

constexpr Duration kLoginPause{1000};      // between polls, because each one logs in to the host
constexpr Duration kTestTimeout{300'000};  // exceeds the limits of `node test` itself
constexpr const char* kTestFault = "test guest";  // in UpdateRecord::faults

// The update of one node. Each function that returns bool returns whether the update may continue,
// and otherwise leaves the reasons in `result`.
class NodeUpdate {
 public:
  NodeUpdate(const Options& options, const UpdatePlan& plan, UpdateHost& host, HostLeases& leases,
             ControlReply& result)
      : options_(options), plan_(plan), host_(host), leases_(leases), result_(result) {}

  bool begin() {
    step_ = notice::update_step_begin(name_);
    return save(record_.phase);
  }

  bool run() {
    using enum UpdatePhase;
    step_ = notice::update_step_check(name_);
    if (!read_state()) return false;
    if (record_.phase == pending && request_.command.empty() && !wants_reboot()) return end();
    if (record_.phase <= started) {
      if (!empty_node() || !run_command() || !read_state()) return false;
      record_.boot_before_reboot = wants_reboot() ? state_.boot : "";
      if (!save(updated)) return false;
    }
    if (record_.phase == updated) {
      if (state_.boot == record_.boot_before_reboot && !reboot()) return false;
      if (!enter(notice::update_step_wait(name_)) || !wait_ready()) return false;
      if (!prove_host() || !undrain() || !save(returning)) return false;
    }
    step_ = notice::update_step_wait(name_);
    return wait_ready() && return_vms() && end();
  }

 private:
  bool fail(std::vector<Notice> causes) {
    result_.code = ReplyCode::rejected;
    result_.notices.insert(result_.notices.end(), causes.begin(), causes.end());
    result_.notices.push_back(notice::update_stopped(step_));
    if (is_drained_by_update_) result_.notices.push_back(notice::update_left_drained(name_));
    return false;
  }

  template <class T>
  bool require(const Result<T>& outcome) {
    return outcome.ok() || fail({notice::update_host_error(name_, outcome.error().message)});
  }

  // The lock of this node may end with a reboot, or with a restart of its network.
  bool holds_locks() {
    for (const std::string& other : leases_.lost()) {
      if (other != name_) return fail({notice::update_lock_lost(other)});
    }
    return true;
  }

  bool enter(Notice step) {
    step_ = std::move(step);
    if (!holds_locks()) return false;
    print_progress(options_, step_);
    return true;
  }

  bool save(UpdatePhase phase) {
    if (!holds_locks()) return false;
    const UpdatePhase before = std::exchange(record_.phase, phase);
    if (require(save_record(host_))) return true;
    record_.phase = before;
    return false;
  }

  bool read_state() {
    const auto read = read_host_state(host_);
    if (read) state_ = read.value();
    return require(read);
  }

  [[nodiscard]] bool wants_reboot() const {
    return request_.reboot == "always" || (request_.reboot == "auto" && state_.needs_reboot);
  }

  // Calls `obstacles` until it returns none. An unreachable host is an obstacle, too.
  bool wait_for(const char* state, const std::function<Result<std::vector<Notice>>()>& obstacles) {
    const ControlReply reply = poll_until(options_, state, [&](const Options&) -> WaitResult {
      const auto found = obstacles();
      if (found && found.value().empty()) return ControlReply{};
      std::this_thread::sleep_for(kLoginPause);
      if (found) return found.value();
      return std::vector{notice::update_host_error(name_, found.error().message)};
    });
    return reply.code == ReplyCode::done || fail(reply.notices);
  }

  bool wait_dispensable() {
    return wait_for("safe to update", [&]() -> Result<std::vector<Notice>> {
      const auto outlook = query_outlook(plan_, host_);
      if (!outlook) return outlook.error();
      status_ = outlook.value().status;
      forecast_ = outlook.value().forecast;
      is_drained_by_update_ = is_drained_by_update_ && is_drained(status_, name_);
      return outlook.value().blockers;
    });
  }

  // Records what is to be restored. After the update's own drain, that is no longer visible.
  bool record_origin() {
    const bool drained = is_drained(status_, name_);
    const bool has_begun = record_.phase != UpdatePhase::pending;
    // A fault that has appeared since then may be the work of an update.
    if (!has_begun || request_.force) record_.faults = known_faults(status_, name_);
    // Such a host cannot show whether the update is harmful, so only --force passes over it.
    if (request_.force && has_test_guest(status_, name_) && !test_host()) {
      record_.faults.insert(kTestFault);
    }
    if (drained && has_begun) return true;
    record_.keep_drained = drained;
    record_.vms.clear();
    for (const Json& migration : forecast_.at("migrations")) {
      if (!drained && field(migration, "from") == name_) record_.vms.insert(field(migration, "vm"));
    }
    return save(std::max(record_.phase, UpdatePhase::started));
  }

  // A drain can take long, so the cluster is checked both before and after it.
  bool empty_node() {
    if (!enter(notice::update_step_check(name_)) || !wait_dispensable()) return false;
    if (const auto stopped = stopped_vms(forecast_); !stopped.empty()) {
      print_progress(options_, notice::update_stops_vms(name_, stopped));
    }
    if (!record_origin() || !enter(notice::setup_step_drain(name_))) return false;
    std::vector<std::string> drain{"node", "drain", name_, "--reason", "cluster update"};
    if (request_.force) drain.emplace_back("--force");
    // This leaves the operator's drain as it is, whether or not that ends with the next boot.
    if (record_.keep_drained) drain.emplace_back("--until-boot");
    is_drained_by_update_ = !record_.keep_drained;
    if (!require(call_clusterctl(command_host(host_), drain, options_.timeout, true))) return false;
    if (!wait_dispensable()) return false;
    // An operator may have undrained the node during that wait.
    const bool has_vms = find_named(status_.at("nodes"), name_)->at("vms") != 0;
    is_empty_ = is_drained(status_, name_) && (!has_vms || request_.reboot == "never");
    return is_empty_ || fail({notice::update_node_not_empty(name_)});
  }

  // The host starts the command unless it is running or has succeeded.
  bool run_command() {
    if (request_.command.empty()) return true;
    is_empty_ = false;
    const std::int64_t id = request_.started.ms;
    if (!enter(notice::update_step_command(name_)) ||
        !require(setup::run_step(*host_.ssh, {"update_run", std::to_string(id)},
                                 request_.command + "\n"))) {
      return false;
    }
    const bool ended = wait_for("finished", [&]() -> Result<std::vector<Notice>> {
      const auto read = read_host_state(host_, true);
      if (!read) return read.error();
      state_ = read.value();
      if (!state_.command_runs) return std::vector<Notice>();
      return std::vector{notice::update_command_running(name_, last_lines(state_.output, 100))};
    });
    if (!ended) return false;
    const auto exited = state_.exit_status.find(id);
    if (exited == state_.exit_status.end()) return fail({notice::update_command_aborted(name_)});
    return exited->second == 0 || fail({notice::update_command_failed(
                                      name_, exited->second, last_lines(state_.output, 500))});
  }

  bool reboot() {
    if ((!is_empty_ && !empty_node()) || !enter(notice::update_step_reboot(name_))) return false;
    const std::vector<std::string> action{"update_reboot", record_.boot_before_reboot,
                                          host_.is_this_host ? "continue" : ""};
    if (!require(setup::run_step(*host_.ssh, action))) return false;
    if (!host_.is_this_host) return true;
    result_.code = ReplyCode::unknown;
    result_.notices.push_back(notice::update_continues_after_boot(name_));
    return false;
  }

  bool wait_ready() {
    return wait_for("ready", [&]() -> Result<std::vector<Notice>> {
      if (state_.boot == record_.boot_before_reboot) {
        const auto read = read_host_state(host_);
        if (!read) return read.error();
        state_ = read.value();
      }
      if (state_.boot == record_.boot_before_reboot) {
        return std::vector{notice::update_node_not_ready(name_, notice::update_not_rebooted())};
      }
      const auto status = call_clusterctl(host_, {"status"});
      if (!status) return status.error();
      status_ = status.value();
      return readiness_problems(status_, name_, record_.faults);
    });
  }

  // Runs the test guest. A voter records the result itself, and a satellite's voter does it here.
  Status test_host() {
    const auto tested = call_clusterctl(host_, {"node", "test"}, kTestTimeout);
    Status result = tested ? ok_status() : tested.error();
    if (!host_.voter || status_.at("cluster").at("feature_level") < kRunFailuresLevel) {
      return result;
    }
    const auto recorded = call_clusterctl(
        command_host(host_), {"node", "record-test", name_, result ? "passed" : "failed"});
    if (!recorded) {
      result_.notices.push_back(notice::test_guest_not_recorded(recorded.error().message));
    }
    return result;
  }

  // The return of its VMs is no substitute: a host may have none, and they would be at risk.
  bool prove_host() {
    if (!has_test_guest(status_, name_)) {
      result_.notices.push_back(notice::update_test_omitted(name_));
      return true;
    }
    if (!enter(notice::update_step_test(name_))) return false;
    const Status tested = test_host();
    if (tested) return true;
    if (!record_.faults.contains(kTestFault)) {
      return fail({notice::update_test_failed(name_, tested.error().message)});
    }
    result_.notices.push_back(notice::update_test_tolerated(name_));
    return true;
  }

  bool undrain() {
    if (host_.ssh && !require(leases_.acquire(host_))) return false;
    if (record_.keep_drained) return true;
    if (!enter(notice::update_step_undrain(name_))) return false;
    if (!require(call_clusterctl(command_host(host_), {"node", "undrain", name_}))) return false;
    is_drained_by_update_ = false;
    return true;
  }

  // The VM may have been stopped or deleted meanwhile, or be failing back by itself.
  [[nodiscard]] Status return_vm(const std::string& name) const {
    const auto status = call_clusterctl(host_, {"status"});
    if (!status) return status.error();
    const Json* vm = find_named(status.value().at("vms"), name);
    if (vm == nullptr || is_drained(status.value(), name_)) return ok_status();
    // It can move only to its secondary, which may be on another node.
    if (!vm->value("fault_tolerance", Json()).is_null()) return ok_status();
    const std::string state = field(*vm, "state");
    if (field(*vm, "desired") != "running" || state == "stopped") return ok_status();
    if (state != "running" && state != "migrating") return Error{"its state is " + state};
    const auto migrated = call_clusterctl(
        command_host(host_), {"vm", "migrate", name, "--to", name_}, options_.timeout, true);
    return migrated ? ok_status() : migrated.error();
  }

  bool return_vms() {
    while (!record_.vms.empty()) {
      const std::string vm = *record_.vms.begin();
      if (!enter(notice::update_step_return(name_, vm))) return false;
      const Status returned = setup::retry([&] { return return_vm(vm); });
      record_.vms.erase(vm);
      if (returned) continue;
      // The failure may be caused by the update, so the other nodes must not receive it yet.
      return save(record_.phase) &&
             fail({notice::update_vm_not_returned(vm, name_, returned.error().message)});
    }
    return true;
  }

  bool end() {
    if (!enter(notice::update_step_end(name_))) return false;
    if (state_.needs_reboot && request_.reboot == "never") {
      result_.notices.push_back(notice::update_reboot_omitted(name_));
    }
    return save(UpdatePhase::done);
  }

  const Options& options_;
  const UpdatePlan& plan_;
  UpdateHost& host_;
  HostLeases& leases_;
  ControlReply& result_;
  const UpdateRequest& request_ = plan_.request;
  const std::string& name_ = host_.name;
  UpdateRecord& record_ = host_.record;
  Notice step_;
  HostState state_;
  Json status_;
  Json forecast_;
  bool is_empty_ = false;  // empty_node() was the last step
  bool is_drained_by_update_ = !record_.keep_drained && (record_.phase == UpdatePhase::started ||
                                                         record_.phase == UpdatePhase::updated);
};

}  // namespace

std::set<std::string> stopped_vms(const Json& forecast) {
  std::set<std::string> stopped;
  for (const Json& action : forecast.at("actions")) {
    const std::string kind = field(action, "action");
    if (kind == "stop" || kind == "preempt") stopped.insert(field(action, "vm"));
  }
  return stopped;
}

Result<Outlook> query_outlook(const UpdatePlan& plan, const UpdateHost& host) {
  const auto forecast = call_clusterctl(command_host(host), {"what-if", "--drain", host.name});
  if (!forecast) return forecast.error();
  const auto status = call_clusterctl(command_host(host), {"status"});
  if (!status) return status.error();
  const Outage outage{host.name, plan.members, plan.request.reboot != "never", plan.request.force};
  return Outlook{status.value(), forecast.value(),
                 outage_blockers(status.value(), forecast.value(), outage)};
}

Json update_details(const UpdatePlan& plan) {
  Json nodes = Json::array();
  for (const UpdateHost& host : plan.hosts) {
    nodes.push_back({{"name", host.name}, {"phase", phase_name(host.record.phase)}});
  }
  return {{"nodes", nodes}};
}

int run_update_plan(const Options& options, UpdatePlan plan, HostLeases& leases) {
  ControlReply result;
  for (const auto stage : {&NodeUpdate::begin, &NodeUpdate::run}) {
    for (UpdateHost& host : plan.hosts) {
      if (result.code != ReplyCode::done || host.record.phase == UpdatePhase::done) continue;
      NodeUpdate node(options, plan, host, leases, result);
      (node.*stage)();
    }
  }
  std::vector<std::string> finished;
  std::vector<std::string> unfinished;
  for (const UpdateHost& host : plan.hosts) {
    (host.record.phase == UpdatePhase::done ? finished : unfinished).push_back(host.name);
  }
  result.notices.push_back(unfinished.empty() ? notice::update_done(plan.request.started, finished)
                                              : notice::update_progress(finished, unfinished));
  if (result.code == ReplyCode::rejected) result.notices.push_back(notice::update_how_to_resume());
  return finish(options, result, update_details(plan));
}

}  // namespace clusterd::ctl::update
