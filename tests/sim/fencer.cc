#include "tests/sim/fencer.h"

#include <algorithm>
#include <utility>

#include "clusterd/model/cluster/fence_timing.h"
#include "clusterd/model/config/fence_target.h"

namespace clusterd::sim {

using std::chrono::milliseconds;
using std::chrono::seconds;

Uuid system_uuid_of(NodeId host) {
  return {{0x5b, 1, static_cast<std::uint8_t>(host.value >> 8U),
           static_cast<std::uint8_t>(host.value)}};
}

std::vector<std::string> SimDevices::names() const {
  std::vector<std::string> names;
  for (const auto& [name, device] : devices_) names.push_back(name);
  return names;
}

void SimDevices::repair() {
  for (auto& [name, device] : devices_) {
    device.responds = true;
    device.unreachable_nodes.clear();
    device.acts_late = device.rejects = device.ignores = device.reports_off = false;
    device.on = true;
    device.cut_delay = SimTime(0);
    device.is_cutting = false;
  }
}

void SimDevices::plug_in(NodeId target) {
  for (auto& [name, device] : devices_) {
    if (device.target == target) device.on = true;
  }
}

// A host without simulated outlets always has current.
bool SimDevices::has_current(NodeId target) const {
  bool any = false;
  for (const auto& [name, device] : devices_) {
    if (device.target != target || !device.outlet) continue;
    if (device.on) return true;
    any = true;
  }
  return !any;
}

void SimDevices::turn(SimDevice& device, bool on) {
  if (!device.outlet) {
    power_(device.target, on);
    return;
  }
  const bool before = has_current(device.target);
  device.on = on;
  // Servers are usually configured to boot when power returns.
  if (has_current(device.target) != before) power_(device.target, !before);
}

bool SimDevices::operate(const std::string& name, bool on) {
  SimDevice& device = devices_.at(name);
  if (!responds(device)) {
    if (device.acts_late) {
      env_.queue.after(env_.between(seconds(1), seconds(30)), [this, &device, on] {
        if (device.outlet || has_current(device.target)) turn(device, on);
      });
    }
    return false;
  }
  if (device.rejects) return false;
  if (device.ignores || (device.is_cutting && !on)) return true;
  device.is_cutting = !on && device.cut_delay > SimTime(0);
  if (device.is_cutting) {
    cut_at(device, env_.queue.now() + std::exchange(device.cut_delay, SimTime(0)));
  } else {
    turn(device, on);
  }
  return true;
}

void SimDevices::cut_at(SimDevice& device, SimTime due) {
  if (!device.is_cutting) return;
  if (env_.queue.now() < due && (!device.may_delay_cut || device.may_delay_cut())) {
    env_.queue.after(milliseconds(10), [this, &device, due] { cut_at(device, due); });
    return;
  }
  device.is_cutting = false;
  turn(device, false);
}

Power SimDevices::read(const std::string& name) const {
  const SimDevice& device = devices_.at(name);
  if (!responds(device)) return Power::unknown;
  if (device.reports_off || device.is_cutting) return Power::off;
  if (device.outlet) return device.on ? Power::on : Power::off;
  return env_.world.hosts().at(device.target).powered ? Power::on : Power::off;
}

void SimFencer::connect(Post post) {
  post_ = std::move(post);
}

void SimFencer::disconnect() {
  post_ = nullptr;
  for (auto& [op, run] : runs_) run->over = true;
  runs_.clear();
}

void SimFencer::operate(const DispatchPower& request) {
  observer_.on_power_request(host_, request);
  env_.trace.log([&] {
    static constexpr const char* kNames[] = {"fence ", "query power of ", "power on "};
    return name_of(host_.id) + "      " + kNames[static_cast<int>(request.kind)] +
           name_of(request.target) + " op " + request.op.str();
  });
  const auto run = std::make_shared<Run>();
  run->request = request;
  run->status_pass = request.kind == PowerOpKind::power_status;
  runs_[request.op] = run;
  if (request.levels.empty()) {
    run->problem = "no device";
    env_.on_host(host_, milliseconds(1), [this, run] { end(run, Outcome::unknown, {}); });
    return;
  }
  next(run);
}

void SimFencer::next(const RunPtr& run) {
  if (run->over) return;
  const auto& level = run->request.levels[run->level];
  if (run->device < level.size()) {
    call(run, level[run->device]);
  } else if (run->status_pass) {
    level_read(run);
  } else {
    run->status_pass = true;
    run->device = 0;
    run->statuses.clear();
    next(run);
  }
}

void SimFencer::call(const RunPtr& run, const NamedDevice& device) {
  const bool known = devices_.knows(device.name);
  const SimDevice none{};
  const SimDevice& model = known ? devices_.device(device.name) : none;
  const bool dies = env_.prng.chance(env_.faults.agent_dies);
  SimTime delay = model.latency + env_.between(SimTime(0), model.latency);
  bool is_killed = false;
  if (model.request_time > SimTime(0)) {
    const SimTime needed = model.request_time * (run->status_pass ? 1 : 3);
    const SimTime limit(run->status_pass ? device.device.timeout
                                         : switch_limit(device.device, device.access.query));
    is_killed = needed > limit;
    delay = std::min(needed, limit);
  }
  const bool reached = !model.unreachable_nodes.contains(host_.id);
  // The agent gives up after its first query.
  if (known && !(model.responds && reached)) delay = SimTime(device.device.timeout);
  if (device.is_check) {
    run->access[device.name].query = std::chrono::ceil<Duration>(delay);
  }
  env_.on_host(host_, delay, [this, run, device, known, dies, is_killed] {
    if (run->over) return;
    std::string problem = known ? devices_.device(device.name).agent_problem : "unknown";
    if (problem.empty() && dies) problem = "the agent exited without a result";
    // As in PowerRun, the last level is still queried after its command has timed out.
    if (is_killed && !run->status_pass && run->level + 1 == run->request.levels.size()) {
      ++run->device;
      return next(run);
    }
    if (problem.empty() && is_killed) problem = "the agent took too long and was killed";
    if (!problem.empty()) {
      run->problem = device.name + ": " + problem;
      level_failed(run);
    } else {
      acted(run, device);
    }
  });
}

// Returns the device as its status is then queried.
NamedDevice SimFencer::identify(const RunPtr& run, const NamedDevice& device) {
  const SimDevice& model = devices_.device(device.name);
  run->checks.hosts = digest_of_hosts(*run->request.hosts);
  if (model.outlet || model.unreachable_nodes.contains(host_.id) ||
      devices_.read(device.name) == Power::unknown) {
    return device;
  }
  BmcDescription bmc{{{.uri = "/host"}},
                     model.seems_read_only ? PowerPermission::denied : PowerPermission::granted};
  if (model.has_guid) bmc.systems.front().guid = system_uuid_of(model.target);
  if (model.second_system && !device.device.options.contains("systems_uri")) {
    bmc.systems.push_back({.uri = "/second"});
  }
  const DeviceIdentity identity = identify_bmc(bmc, run->request.target_name, *run->request.hosts);
  run->checks.devices[device.name] = identity;
  NamedDevice directed = device;
  directed.device = with_system(device.device, identity.system);
  return directed;
}

void SimFencer::acted(const RunPtr& run, const NamedDevice& device) {
  const bool reached = !devices_.device(device.name).unreachable_nodes.contains(host_.id);
  const bool on = run->request.kind == PowerOpKind::power_on;
  const NamedDevice directed = run->request.hosts ? identify(run, device) : device;
  const Power before = devices_.read(device.name);
  std::optional<bool>& second = devices_.device(device.name).second_system;
  const bool controls_second = reached && before != Power::unknown && second &&
                               !directed.device.options.contains("systems_uri");
  if (controls_second && run->status_pass) {
    run->statuses[device.name] = *second ? Power::on : Power::off;
  } else if (controls_second) {
    second = on;
  } else if (run->status_pass) {
    run->statuses[device.name] = reached ? devices_.read(device.name) : Power::unknown;
  } else if (!reached || !devices_.operate(device.name, on)) {
    run->problem = device.name + " does not respond";
    level_failed(run);
    return;
  } else if (!on && before == Power::on) {
    run->switched.insert(device.name);
  }
  ++run->device;
  // A miswired device may have powered off the host that runs this agent.
  if (host_.powered) next(run);
}

void SimFencer::level_read(const RunPtr& run) {
  const auto& level = run->request.levels[run->level];
  std::vector<std::string> names;
  bool all_off = true;
  bool all_on = true;
  bool clear = true;
  for (const NamedDevice& device : level) {
    names.push_back(device.name);
    const Power reading = run->statuses[device.name];
    all_off = all_off && reading == Power::off;
    all_on = all_on && reading == Power::on;
    clear = clear && reading != Power::unknown;
  }
  if (run->request.kind == PowerOpKind::power_on ? all_on : all_off) {
    end(run, Outcome::done, std::move(names));
    return;
  }
  if (run->request.kind != PowerOpKind::power_status || !clear) {
    run->problem = "not every device of the level reported the expected status";
  } else if (run->powered.empty()) {
    run->powered = std::move(names);
    run->powered_statuses = run->statuses;
  }
  level_failed(run);
}

void SimFencer::level_failed(const RunPtr& run) {
  run->device = 0;
  run->status_pass = run->request.kind == PowerOpKind::power_status;
  if (run->level + 1 < run->request.levels.size()) {
    ++run->level;
    next(run);
    return;
  }
  if (!run->powered.empty()) {
    run->statuses = run->powered_statuses;
    end(run, Outcome::done, run->powered);
    return;
  }
  run->level = 0;
  if (run->attempt < run->request.retries) {
    ++run->attempt;
    env_.on_host(host_, seconds(1), [this, run] { next(run); });
    return;
  }
  end(run, Outcome::unknown, {});
}

void SimFencer::end(const RunPtr& run, Outcome outcome, std::vector<std::string> level) {
  if (run->over) return;
  run->over = true;
  runs_.erase(run->request.op);
  if (!post_) return;
  PowerOperationEnded event{run->request.op, run->request.target, outcome,
                            run->statuses,   std::move(level),    run->problem};
  event.checks = run->checks;
  event.switched = run->switched;
  event.access = run->access;
  post_(std::move(event));
}

void SimFencer::cancel(OpId op) {
  const auto found = runs_.find(op);
  if (found == runs_.end()) return;
  const RunPtr run = found->second;
  run->over = true;
  runs_.erase(found);
  env_.on_host(host_, milliseconds(1), [this, run] {
    if (!post_) return;
    post_(PowerOperationEnded{
        run->request.op, run->request.target, Outcome::unknown, run->statuses, {}, "cancelled"});
  });
}

void SimFencer::test(const RunFenceTest& request) {
  env_.on_host(host_, milliseconds(200), [this, client = request.client] {
    if (post_) post_(FenceTestEnded{client, "{}", true});
  });
}

}  // namespace clusterd::sim
