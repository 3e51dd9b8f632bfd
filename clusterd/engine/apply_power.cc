// Power entries: fencing, readings, power-on, and what a death proof does.
#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/engine/apply_detail.h"
#include "clusterd/engine/calibration.h"
#include "clusterd/engine/hold.h"
#include "clusterd/engine/unmanaged.h"

namespace clusterd::apply_detail {

Duration backoff(Duration first, Duration most, std::uint32_t attempts) {
  Duration delay = first;
  for (std::uint32_t i = 1; i < attempts && delay < most; ++i) delay *= 2;
  return std::min(delay, most);
}

namespace {

std::string check_target(const ClusterState& state, const OperatePower& body) {
  const NodeState& node = state.nodes.at(body.target.node);
  if (is_replaced(state, body.target.node)) return "another machine has its place";
  switch (body.kind) {
    case PowerOpKind::fence:
      if (node.fence_ordered == body.target.boot && !node.loss) {
        const bool there = in_view(state, body.target) ||
                           state.view.ring_only.contains(body.target.node);
        return there ? "" : "the target is gone already";
      }
      if (node.boot == body.target.boot && !node.loss) {
        const auto unmanaged = fence_of_unmanaged(state, body.target.node, state.time);
        if (unmanaged && state.time < unmanaged->due) return "its daemon may still come back";
        if (unmanaged) return unmanaged->hindered;
      }
      if (!node.loss || node.loss->boot != body.target.boot) return "the target is not lost";
      if (node.loss->ordered) return {};
      if (node.loss->held) return "an operator called its fence off";
      if (!state.armed) return disarm_text(state);
      return fence_brake(state, state.time);
    case PowerOpKind::read_power:
      if (node.boot != body.target.boot) return "the target has another boot";
      return {};
    case PowerOpKind::power_on:
      if (node.power_on_due != body.target.boot) return "nothing is to be switched on";
      return disarm_text(state);
  }
  return {};
}

// An "off" counts only from a device that read "on" while this boot was a member (R17): a device
// that is wired to another machine would otherwise prove a living host dead.
std::string no_proof(const NodeState& node, const std::vector<std::string>& level, BootId boot) {
  if (node.facts.may_sleep) {
    return "off is no proof: it can be suspended, and would wake up with its VMs (`clusterctl "
           "doctor` there says how to prevent that)";
  }
  for (const std::string& device : level) {
    if (is_refuted(node, device, boot)) {
      return device + " says off, as it did when this host was in the ring: no proof";
    }
    if (!off_counts(node, device, boot)) {
      return device + " says off, but never said on while this boot was a member: no proof";
    }
  }
  return {};
}

// What each device of a fence did, for the history and the metrics: done only if its "off" counts.
FlatMap<std::string, Outcome> answers(const NodeState& node, const PowerClosed& body, BootId boot) {
  FlatMap<std::string, Outcome> answers;
  for (const auto& [device, reading] : body.readings) {
    Outcome& outcome = answers[device];
    switch (reading) {
      case Power::on:
        outcome = Outcome::failed_without_effect;
        break;
      case Power::off:
        outcome = off_counts(node, device, boot) ? Outcome::done : Outcome::unknown;
        break;
      case Power::unknown:
        outcome = body.outcome == Outcome::failed_without_effect ? Outcome::failed_without_effect
                                                                 : Outcome::unknown;
        break;
    }
  }
  return answers;
}

bool all_off(const PowerClosed& body) {
  return !body.level.empty() &&
         std::all_of(body.level.begin(), body.level.end(), [&](const std::string& device) {
           const auto reading = body.readings.find(device);
           return reading != body.readings.end() && reading->second == Power::off;
         });
}

// The end of a fence is told only after the ring has carried a message and its acknowledgements
// (others_are_there), which no ring does whose member is off. So the devices have not switched this
// host, and must not be believed when it is cut off next (R17). Gives what is to be said of that.
std::string refute(ClusterState& state, const Host& target, const std::vector<std::string>& level) {
  // Not one that was declared anew meanwhile: of that nothing is known.
  for (auto& [device, known] : state.nodes.at(target.node).calibration) {
    if (std::find(level.begin(), level.end(), device) == level.end()) continue;
    known = Calibration{target.boot, Power::off, state.time, {}, known.took, DevicePast::refuted};
  }
  return joined(level, " + ") + " says off, but it is in the ring";
}

// A living host was to be switched off, by an operator or for want of its daemon: that is over.
// What its devices say proves nothing yet, as it is not lost (R16). A goodbye that it said counts
// no more: it is fenced as any lost host, which is done in a moment. `problem`: why it is not off.
void close_ordered(ClusterState& state, const PowerClosed& body, const std::string& problem) {
  const NodeId id = body.target;
  NodeState& node = state.nodes.at(id);
  node.fence_ordered.reset();
  if (node.unmanaged_since) node.unmanaged_since = state.time;
  if (problem.empty()) {
    if (node.departure) node.departure->deadline = state.time;
    record(state, EventKind::fence_device, id, std::nullopt,
           joined(body.level, " + ") + " says off: " + node_name(state, id) +
               " is waited for no longer");
    return expire_departures(state);
  }
  record(state, EventKind::fence_failed, id, std::nullopt,
         "fencing " + node_name(state, id) + " failed: " + problem +
             "; it is alive, and the order is over");
}

// Its devices switch this host, for all that is known: they never said "off" while it lived.
bool may_be_its_own(const NodeState& node, const std::vector<std::string>& level) {
  return std::none_of(level.begin(), level.end(), [&](const std::string& device) {
    const auto known = node.calibration.find(device);
    return known != node.calibration.end() && known->second.reading == Power::off;
  });
}

// Off, and yet no proof: more fences would prove nothing either, and only hit whoever switches it
// on. Its next boot will prove that this one is dead, so we switch it on ourselves if we may. True:
// that is done now.
bool let_boot(ClusterState& state, NodeState& node, const Host& host, const PowerClosed& body) {
  Loss& loss = *node.loss;
  const NodeDeclaration* declaration = node_declaration(state, host.node);
  if (declaration == nullptr) return false;
  const auto& levels = declaration->fencing;
  // Another level may answer next time, and prove it.
  if (std::any_of(levels.begin(), levels.end(), [&](const std::vector<std::string>& level) {
        return no_proof(node, level, host.boot).empty();
      })) {
    return false;
  }
  const Duration startup = state.config.cluster.startup_wait;
  loss.next_attempt = state.time + backoff(startup, startup * 16, loss.attempts);
  const bool power_on = state.config.cluster.after_fence == AfterFence::power_on;
  if (!power_on || node.maintenance || !may_be_its_own(node, body.level)) return false;
  // Whoever only sleeps would wake up with his VMs, perhaps beside those that an operator's word
  // has let start elsewhere.
  if (node.facts.may_sleep) return false;
  node.power_on_due = loss.boot;
  node.power_on_attempts = 0;
  return true;
}

// Why an "off" may be another host's; empty: nobody fell silent meanwhile.
std::string perhaps_another(const ClusterState& state, const Loss& loss) {
  if (loss.mistakable) return "off, but another host died meanwhile, perhaps in its place";
  for (const auto& [id, other] : state.nodes) {
    if (!may_be_off_instead(state, id, loss)) continue;
    const std::string name = node_name(state, id);
    return "off, but " + name + " fell silent meanwhile: perhaps it was switched off instead, so " +
           name + " has to be proven dead first";
  }
  return {};
}

void close_fence(Entry& entry, const PowerClosed& body, NodeState& node,
                 const PowerOperation& operation) {
  const Host& target = operation.target;
  ClusterState& state = entry.state;
  const bool off = body.outcome == Outcome::done && all_off(body);
  std::string problem;
  if (!off) {
    problem =
        body.detail.empty() ? "its fence devices did not confirm that it is off" : body.detail;
  } else if (may_be_in_ring(state, target)) {
    problem = refute(state, target, body.level);
  }
  if (!node.loss && (node.fence_ordered == target.boot || node.unmanaged_since)) {
    return close_ordered(state, body, problem);
  }
  if (!node.loss || node.loss->boot != target.boot) return;
  const Timers& timers = state.config.cluster.timers;
  if (off) note_fallen(state, target.node, operation);
  if (problem.empty()) problem = no_proof(node, body.level, target.boot);
  if (problem.empty()) problem = perhaps_another(state, *node.loss);
  if (problem.empty()) {
    prove_dead(state, target, DeathCause::fenced,
               joined(body.level, " + ") + " says off, asked by " + node_name(state, entry.sender),
               answers(node, body, target.boot));
    return;
  }
  Loss& loss = *node.loss;
  ++loss.attempts;
  node.fence_ordered.reset();  // from now on its return calls the fence off, as any lost host's
  const bool says_on = std::any_of(body.readings.begin(), body.readings.end(),
                                   [](const auto& told) { return told.second == Power::on; });
  loss.last_reading = says_on ? Power::on : Power::unknown;  // R26 asks for it
  loss.last_failure = problem;
  loss.next_attempt =
      state.time + backoff(timers.fence_backoff, timers.fence_backoff_max, loss.attempts);
  node.settle_until = state.time + timers.fence_settle;
  const bool boots = off && let_boot(state, node, target, body);
  record(state, EventKind::fence_failed, target.node, std::nullopt,
         "fencing " + node_name(state, target.node) + " failed: " + problem +
             (boots ? "; its VMs stay unknown until it has booted again"
                    : "; its VMs stay unknown, the next attempt follows"))
      .devices = answers(node, body, target.boot);
}

// A node that got no answer may have lost its way to the device. That one counts as silent when a
// second node got none either, or when nobody else is left to ask.
bool is_silent(const ClusterState& state, NodeId target, const Calibration& device) {
  const std::vector<NodeId> able = fence_executors(state, target);
  return device.missed > 1 || std::all_of(able.begin(), able.end(),
                                          [&](NodeId id) { return device.unheard.contains(id); });
}

// False: whether it is the device is still to be found out.
bool note_unheard(ClusterState& state, const PowerOperation& operation, const std::string& device,
                  const std::string& why, Calibration& known) {
  const NodeId reader = operation.executor.node;
  const bool news = known.unheard.insert_or_assign(reader, why).second;
  if (news) ++known.missed;
  if (is_silent(state, operation.target.node, known)) return true;
  if (known.reading == Power::unknown) known.detail = why;
  if (news) {
    record(state, EventKind::fence_device, operation.target.node, std::nullopt,
           device + " does not answer " + node_name(state, reader) + ": another node asks it");
  }
  return false;
}

void note_heard(NodeState& node, NodeId reader, Calibration& known) {
  known.unheard.erase(reader);
  if (known.missed > 1) {
    // The device was silent, not the ways to it: all are tried anew.
    for (const auto& [id, why] : known.unheard) node.asked_by.erase(id);
    known.unheard.clear();
  }
  known.missed = 0;
}

// What a device says of a living host.
void calibrate(ClusterState& state, NodeState& node, const PowerOperation& operation,
               const std::string& device, Power reading, const std::string& detail) {
  const Host& target = operation.target;
  if (is_refuted(node, device, target.boot)) return;  // an "on" does not show that it can switch
  const bool believed = off_counts(node, device, target.boot);
  Calibration& known = node.calibration[device];
  if (known.boot != target.boot) {
    known = Calibration{target.boot, Power::unknown, {}, {}, known.took, {}, known.unheard};
  }
  if (reading != Power::unknown) {
    note_heard(node, operation.executor.node, known);
  } else if (!note_unheard(state, operation, device, detail, known)) {
    return;
  }
  const bool odd = reading != Power::on && (known.reading != reading || known.at == ClusterTime{});
  if (odd) {
    record(state, EventKind::fence_device, target.node, std::nullopt,
           device +
               (reading == Power::off
                    ? " says off although " + node_name(state, target.node) + " is alive"
                    : " does not answer") +
               ": " + node_name(state, target.node) + " could not be fenced by it");
  }
  known.reading = reading;
  known.at = state.time;
  known.detail = detail;
  known.took = std::max(state.time - operation.since, Duration(1));  // 0: never asked
  // That it does not answer now takes nothing back (R17).
  known.past = reading == Power::unknown && believed ? DevicePast::was_on : DevicePast::nothing;
}

void close_reading(Entry& entry, const PowerClosed& body, NodeState& node,
                   const PowerOperation& operation) {
  ClusterState& state = entry.state;
  const Host& target = operation.target;
  if (in_view(state, target)) {
    for (const auto& [device, reading] : body.readings) {
      calibrate(state, node, operation, device, reading, body.detail);
    }
    const auto gone = [&](const auto& asked) { return member_of(state, asked.first) == nullptr; };
    erase_if(node.asked_by, gone);
    for (auto& [device, known] : node.calibration) erase_if(known.unheard, gone);
    node.asked_by[operation.executor.node] = state.time;
    return;
  }
  if (!node.loss || node.loss->boot != target.boot) return;
  Loss& loss = *node.loss;
  ++loss.readings;
  const bool answered = body.outcome == Outcome::done;
  loss.last_reading = !answered ? Power::unknown : all_off(body) ? Power::off : Power::on;
  if (loss.last_reading == Power::unknown) loss.last_failure = body.detail;
  // Off: it is fenced at once, which costs nothing; on or unknown: look again in a while.
  loss.next_attempt =
      loss.last_reading == Power::off ? state.time : state.time + Duration(5000);
}

void close_power_on(Entry& entry, const PowerClosed& body, NodeState& node, const Host& target) {
  static constexpr std::uint32_t kAttempts = 5;
  ClusterState& state = entry.state;
  if (node.power_on_due != target.boot) return;
  const Timers& timers = state.config.cluster.timers;
  const NodeDeclaration* declaration = node_declaration(state, target.node);
  const bool on = body.outcome == Outcome::done;
  // The outlets of a later level give a BMC its power back, and the BMC may have to start the host.
  const bool again = on && declaration != nullptr && !declaration->fencing.empty() &&
                     body.level != declaration->fencing.front();
  if (on && !again) {
    node.power_on_due.reset();
    record(state, EventKind::power_on, target.node, std::nullopt,
           node_name(state, target.node) + " is switched on again");
    return;
  }
  ++node.power_on_attempts;
  node.settle_until =
      state.time + backoff(timers.fence_backoff, timers.fence_backoff_max, node.power_on_attempts);
  if (node.power_on_attempts < kAttempts) return;
  node.power_on_due.reset();
  record(state, EventKind::alarm, target.node, std::nullopt,
         node_name(state, target.node) + " could not be switched on again: " +
             (again ? "only " + joined(body.level, " + ") + " says on" : std::string(body.detail)));
}

}  // namespace

std::string on(Entry& entry, const OperatePower& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return "its planner is not synced";
  const auto found = state.nodes.find(body.target.node);
  if (found == state.nodes.end()) return "no such node";
  NodeState& node = found->second;
  if (node.power) return "another power operation is open";
  if (!state.accepted) return start_brake(state);
  const Member* executor = synced_member(state, body.executor);
  if (executor == nullptr) return "the executor is no synced member";
  // Only a reading of a member may be taken by itself; nobody fences himself (R17).
  if (body.kind != PowerOpKind::read_power) {
    const bool ordered =
        body.kind == PowerOpKind::fence && node.fence_ordered == body.target.boot;
    if (in_view(state, body.target) && !ordered) return "the target is a member";
    if (body.executor == body.target.node) return "executor and target are the same";
  }
  if (std::string no = check_target(state, body); !no.empty()) return no;
  PowerOperation operation;
  operation.id = entry.id;
  operation.kind = body.kind;
  operation.target = body.target;
  operation.executor = Host{body.executor, executor->boot};
  operation.executor_incarnation = executor->incarnation;
  operation.since = state.time;
  node.power = operation;
  if (body.kind == PowerOpKind::fence) {
    const bool unmanaged = !node.loss && !node.fence_ordered;
    record(state, EventKind::fence_started, body.target.node, std::nullopt,
           node_name(state, body.executor) + " fences " + node_name(state, body.target.node) +
               (unmanaged ? ": its daemon has stayed away (on_daemon_death)" : ""));
  }
  return {};
}

std::string on(Entry& entry, const PowerClosed& body) {
  ClusterState& state = entry.state;
  const auto found = state.nodes.find(body.target);
  if (found == state.nodes.end()) return "no such node";
  NodeState& node = found->second;
  if (!node.power || node.power->id != body.op) return "that operation is closed";
  const Member* member = member_of(state, entry.sender);
  const bool executor = member != nullptr && member->incarnation == entry.message.incarnation &&
                        node.power->executor == Host{entry.sender, member->boot};
  if (!executor) return "another host executes it";
  const PowerOperation operation = *node.power;
  node.power.reset();
  switch (operation.kind) {
    case PowerOpKind::fence:
      close_fence(entry, body, node, operation);
      break;
    case PowerOpKind::read_power:
      close_reading(entry, body, node, operation);
      break;
    case PowerOpKind::power_on:
      close_power_on(entry, body, node, operation.target);
      break;
  }
  return {};
}

// R18: no action was taken, so nothing but the readings speaks for the death: they count only of
// calibrated devices, of a host that cannot sleep, and in a view that has lost it.
std::string on(Entry& entry, const FoundOff& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return "only a synced member may say this";
  if (!state.accepted) return start_brake(state);
  const auto found = state.nodes.find(body.target.node);
  if (found == state.nodes.end()) return "no such node";
  const NodeState& node = found->second;
  if (may_be_in_ring(state, body.target)) return "the target is alive in the ring";
  if (is_replaced(state, body.target.node)) return "another machine has its place";
  if (!node.loss || node.loss->boot != body.target.boot) return "the target is not lost";
  if (body.level.empty()) return "no device says so";
  const NodeDeclaration* declaration = node_declaration(state, body.target.node);
  if (declaration == nullptr || std::find(declaration->fencing.begin(), declaration->fencing.end(),
                                          body.level) == declaration->fencing.end()) {
    return "these are not the devices of one of its levels";
  }
  if (std::string no = no_proof(node, body.level, body.target.boot); !no.empty()) return no;
  // Who said "on" later was told of a host that lived, or is another device by now.
  const ClusterTime off_at = state.time + -body.ago;
  for (const std::string& device : body.level) {
    if (node.calibration.at(device).at > off_at)
      return device + " was asked since, and the host lived";
  }
  FlatMap<std::string, Outcome> devices;
  for (const std::string& device : body.level) devices[device] = Outcome::done;
  const auto failover = state.failovers.find(node.loss->failover);
  if (failover != state.failovers.end()) {
    failover->second.found_off[body.target.node] = off_at;
  }
  prove_dead(state, body.target, DeathCause::found_off,
             joined(body.level, " + ") + " said off twice before the ring knew, asked by " +
                 node_name(state, entry.sender) + ": no fence was waited for",
             std::move(devices));
  return {};
}

namespace {

void note_death_in_failover(ClusterState& state, const NodeState& node, NodeId id,
                            const std::string& detail) {
  if (!node.loss) return;
  const auto found = state.failovers.find(node.loss->failover);
  if (found == state.failovers.end()) return;
  found->second.fenced[id] = state.time;
  found->second.proof[id] = detail;
}

// A host that was lost has to stay well for so long before its VMs return (failback: auto).
constexpr Duration kFailbackHold{300000};

void release_all(ClusterState& state, const Host& host) {
  std::vector<VmId> held;
  std::vector<VmId> copied;
  for (auto& [id, vm] : state.vms) {
    if (vm.holders.contains(host)) held.push_back(id);
    if (vm.leftover && vm.leftover->executor == host) copied.push_back(id);
  }
  for (const VmId& id : copied) forget_leftover(state, id, state.vms.at(id));
  for (const VmId& id : held) {
    VmState& vm = state.vms.at(id);
    if (vm.holders.at(host).migrating_out) {
      place_hold(state, id, vm, host.node, HoldCause::source_lost);
    }
    if (lose_party(state, id, vm, host)) continue;
    if (vm.operation && vm.operation->executor == host) vm.operation.reset();
    vm.last_host = host;
    vm.next_cause = Cause::host_lost;
    if (!vm.moving.home) vm.moving.home = host.node;
    vm.moving.next = state.time + kFailbackHold;
    // What failed on the dead host is no reason to wait now.
    vm.failures.next_try = std::min(vm.failures.next_try, state.time);
    release(state, id, host);
  }
}

// Another machine may wait under the name of this one: now it may come in.
void let_in_successor(ClusterState& state, const Host& dead) {
  NodeState& node = state.nodes.at(dead.node);
  const Member* member = member_of(state, dead.node);
  const bool waits = node.boot == dead.boot && member != nullptr && member->boot != BootId{} &&
                     member->machine != node.machine;
  if (!waits) return;
  node.machine = member->machine;
  node.boot = member->boot;
  node.replaced = false;
  node.departure.reset();
  if (node.drained_boot) end_maintenance(state, dead.node);
}

// The newest are kept for `status` and history; older boots stand in no holders any more.
void forget_old_boots(NodeState& node) {
  static constexpr std::size_t kKept = 32;
  while (node.dead.size() > kKept) {
    const auto oldest =
        std::min_element(node.dead.begin(), node.dead.end(), [](const auto& a, const auto& b) {
          return a.second.at < b.second.at;
        });
    node.dead.erase(oldest);
  }
}

}  // namespace

void note_fallen(ClusterState& state, NodeId id, const PowerOperation& fence) {
  Loss& loss = *state.nodes.at(id).loss;
  for (const auto& [other, node] : state.nodes) {
    const bool since = node.loss && !node.loss->said_goodbye && node.loss->at > fence.id.index;
    if (since && other != id) loss.fell_meanwhile[other] = node.loss->at;
  }
}

void leave_off(NodeState& node) {
  node.power_on_due.reset();
  if (node.power && node.power->kind == PowerOpKind::power_on) node.power.reset();
}

void prove_dead(ClusterState& state, const Host& host, DeathCause cause, std::string detail,
                FlatMap<std::string, Outcome> devices) {
  NodeState& node = state.nodes[host.node];
  // A fence that is called off, or has proven nothing, may have switched it off: its watchdog then
  // starts nothing.
  const bool under_way =
      node.power && node.power->target == host && node.power->kind == PowerOpKind::fence;
  const bool tried = node.loss && node.loss->boot == host.boot && node.loss->attempts > 0;
  const bool maybe_off = cause == DeathCause::watchdog && (under_way || tried);
  node.dead.insert_or_assign(host.boot, Death{cause, state.time, detail, state.position.epoch});
  forget_old_boots(node);
  record(state, EventKind::node_dead, host.node, std::nullopt,
         node_name(state, host.node) + " is proven dead: " + detail)
      .devices = std::move(devices);
  note_death_in_failover(state, node, host.node, detail);
  if (node.loss && node.loss->boot == host.boot) {
    // Whose own death hung on this one need not wait any more.
    const bool by_devices = cause == DeathCause::fenced || cause == DeathCause::found_off;
    for (auto& [id, other] : state.nodes) {
      if (!other.loss || !may_be_off_instead(state, host.node, *other.loss)) continue;
      other.loss->next_attempt = state.time;
      other.loss->mistakable = other.loss->mistakable || !by_devices;
    }
    node.loss.reset();
  }
  if (node.fence_ordered == host.boot) node.fence_ordered.reset();
  if (node.power && node.power->target == host && node.power->kind != PowerOpKind::power_on) {
    node.power.reset();
  }
  const bool we_switched_it_off =
      cause == DeathCause::fenced || cause == DeathCause::found_off || maybe_off;
  const bool power_on = state.config.cluster.after_fence == AfterFence::power_on;
  if (cause == DeathCause::operator_word) leave_off(node);
  if (we_switched_it_off && power_on && !node.maintenance) {  // somebody may be at work in it
    node.power_on_due = host.boot;
    node.power_on_attempts = 0;
  }
  release_all(state, host);
  let_in_successor(state, host);
  update_authority(state);
  demand_durable(state);
}

}  // namespace clusterd::apply_detail
