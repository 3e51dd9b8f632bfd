// VM entries: what hosts report, what is started and stopped, how operations end.
#include <algorithm>
#include <utility>

#include "clusterd/engine/apply_detail.h"
#include "clusterd/engine/guest_stalls.h"
#include "clusterd/engine/hold.h"
#include "clusterd/engine/io_errors.h"
#include "clusterd/engine/placement.h"
#include "clusterd/engine/repeated_pause.h"
#include "clusterd/engine/start_retry.h"

namespace clusterd::apply_detail {

std::optional<Host> speaker(const Entry& entry) {
  const Member* member = member_of(entry.state, entry.sender);
  if (member == nullptr || member->incarnation != entry.message.incarnation) return std::nullopt;
  return Host{entry.sender, member->boot};
}

namespace {

VmRecovery* recovery_of(ClusterState& state, VmId id, const VmState& vm) {
  const auto record = state.failovers.find(vm.failover);
  if (record == state.failovers.end()) return nullptr;
  const auto found = record->second.vms.find(id);
  return found == record->second.vms.end() ? nullptr : &found->second;
}

void note_running(ClusterState& state, VmId id, VmState& vm, const Host& host) {
  vm.last_host = host;
  vm.guest_off = false;
  vm.failures.given_up = false;
  record_start_success(vm, host.node);
  vm.next_cause = Cause::desired;
  if (vm.moving.home == host.node) vm.moving.home.reset();
  VmRecovery* recovery = recovery_of(state, id, vm);
  if (recovery != nullptr && !recovery->active) recovery->active = state.time;
}

void note_agent(ClusterState& state, VmId id, VmState& vm, const Host& host) {
  record(state, EventKind::agent_answers, host.node, id,
         "the guest agent of " + vm.name + " answers");
  VmRecovery* recovery = recovery_of(state, id, vm);
  if (recovery != nullptr && !recovery->agent) recovery->agent = state.time;
}

// Somebody else holds it too: never resolved by killing one, always shouted about.
void note_unexpected(ClusterState& state, VmId id, const VmState& vm, const Host& host,
                     DomainState found) {
  const auto elsewhere = active_on(vm);
  if (elsewhere && *elsewhere != host) {
    record(state, EventKind::vm_duplicate, host.node, id,
           vm.name + " is active on " + node_name(state, host.node) + " and on " +
               node_name(state, elsewhere->node) + ": stop one of them by hand");
    return;
  }
  record(state, EventKind::vm_unexpected, host.node, id,
         vm.name + " was found on " + node_name(state, host.node) +
             (found == DomainState::unknown ? " as a process that libvirt does not manage"
                                            : " and is adopted"));
}

// The change of a verdict, for the history; a suspicion that passes is not worth a line.
void note_health(ClusterState& state, VmId id, VmState& vm, const Host& host,
                 const Sighting& before, const Sighting& after) {
  const std::string why = after.health_reason.empty() ? "" : ": " + after.health_reason;
  if (after.health == Health::unhealthy) {
    record(state, EventKind::vm_unhealthy, host.node, id, vm.name + " is unhealthy" + why);
  } else if (before.health == Health::unhealthy && after.health == Health::healthy) {
    record(state, EventKind::vm_healthy, host.node, id, vm.name + " is healthy again");
  } else if (!before.answered.empty() && after.answered.empty() &&
             after.health == Health::booting) {
    record(state, EventKind::vm_rebooted, host.node, id,
           "the guest of " + vm.name + " reboots" + why);
  }
  if (!note_stalls(state, id, host, Moment::after_a_change)) return;
  record(state, EventKind::alarm, host.node, id,
         HealthBrakes(state, state.time).of(id, host).reason);
}

}  // namespace

void see(ClusterState& state, VmId id, VmState& vm, const Host& host, Sighting now) {
  now.at = state.time;
  Sighting& sighting = vm.holders[host];
  const bool other_health = sighting.health != now.health;
  if (other_health) note_stalls(state, id, host, Moment::before_a_change);
  const Sighting before = std::exchange(sighting, std::move(now));
  const bool was_running = before.state == DomainState::running;
  const std::string paused = before.state == sighting.state ? "" : pause_reason(sighting.state);
  const bool unrecorded = is_repeated_pause(state, id, before.state, sighting.state);
  if (sighting.state == DomainState::running && !was_running) {
    note_running(state, id, vm, host);
    if (!unrecorded) {
      record(state, EventKind::vm_running, host.node, id,
             vm.name + " runs on " + node_name(state, host.node));
    }
  }
  // Who is being stopped may be halted for the dump of its memory.
  const bool stopping = vm.operation && vm.operation->kind == VmOpKind::stop;
  if (!paused.empty() && !stopping && !unrecorded) {
    record(state, EventKind::alarm, host.node, id,
           vm.name + " stands still on " + node_name(state, host.node) + ": " + paused);
  }
  if (sighting.agent && !before.agent) note_agent(state, id, vm, host);
  if (other_health) note_health(state, id, vm, host, before, sighting);
}

namespace {

std::string stop_reason(StopCause cause) {
  switch (cause) {
    case StopCause::none:
      return "it was found stopped";
    case StopCause::guest_shutdown:
      return "its guest shut down";
    case StopCause::destroyed:
      return "it was destroyed by somebody else";
    case StopCause::crashed:
      return "its guest crashed";
    case StopCause::failed:
      return "its QEMU process died";
    case StopCause::migrated:
      return "it migrated away";
  }
  return {};
}

std::string gone(Entry& entry, const Host& host, const Report& body, VmState& vm) {
  ClusterState& state = entry.state;
  vm.awaiting.erase(host.node);
  if (!vm.holders.contains(host)) {
    // The generation is irrelevant: starts on other nodes do not change this node's record.
    const bool departed = body.external == ExternalMigration::departed;
    if (departed && was_lost_with(state, body.vm, vm, host.node)) {
      place_hold(state, body.vm, vm, host.node, HoldCause::migrated);
    }
    return {};
  }
  // R7: only a look that began after the last intent may remove a holder.
  if (body.generation != vm.generation) return "stale: an intent came after this look began";
  if (vm.operation && takes_part(*vm.operation, host)) return "an operation is open there";
  const bool held = hold_if_departed(state, body.vm, vm, host, body.external, body.cause);
  if (held || vm.holders.at(host).state == DomainState::absent) {  // or was only believed here
    release(state, body.vm, host);
    return {};
  }
  const std::string name = vm.name;
  const bool wanted = should_run(vm);
  vm.last_host = host;
  if (wanted && body.cause == StopCause::guest_shutdown) {
    vm.guest_off = true;
    record(state, EventKind::vm_guest_off, host.node, body.vm,
           name + " was shut down from inside; `clusterctl vm start " + name + "` starts it");
  } else if (wanted) {
    count_failure(state, body.vm, vm, host.node, stop_reason(body.cause));
  } else {
    record(state, EventKind::vm_stopped, host.node, body.vm, name + " is stopped");
  }
  release(state, body.vm, host);
  return {};
}

// Its VMs have more memory together than overcommit.memory allows.
bool overfull(const ClusterState& state, NodeId node) {
  const NodeCapacity room = capacity_of(state, node);
  return room.memory_used > room.memory;
}

std::string check_start(const Entry& entry, const StartVm& body) {
  const ClusterState& state = entry.state;
  if (std::string no = check_run(entry, body.vm, body.generation); !no.empty()) return no;
  const VmState& vm = state.vms.at(body.vm);
  const Member* member = synced_member(state, body.on.node);
  if (member == nullptr || member->boot != body.on.boot) return "the host is no synced member";
  if (!member->inventory_done) return "the host has not told its inventory yet";
  // The start guard (R5): nobody else may be running it.
  for (const auto& [host, sighting] : vm.holders) {
    if (host != body.on) return node_name(state, host.node) + " may still run it";
  }
  if (active_on(vm)) return "it is active already";
  // S4: hard constraints hold at every start, whatever the planner believed.
  if (const auto no = refuses(state, body.vm, body.on.node, state.time)) return sentence(*no);
  return {};
}

}  // namespace

std::string check_run(const Entry& entry, VmId id, Generation generation) {
  const ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return "its planner is not synced";
  if (const std::string brake = start_brake(state); !brake.empty()) return brake;
  const auto found = state.vms.find(id);
  if (found == state.vms.end()) return "no such VM";
  const VmState& vm = found->second;
  if (vm.generation != generation) return "planned on an earlier generation";
  if (vm.operation) return "another operation is open";
  if (!should_run(vm)) return "it is not wanted running";
  if (std::string no = unreported(state, id, vm); !no.empty()) return no;
  return {};
}

std::string on(Entry& entry, const Report& body) {
  ClusterState& state = entry.state;
  const auto host = speaker(entry);
  if (!host) return "an earlier daemon said this";
  if (is_dead(state, *host)) return "this boot is condemned";
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return "no such VM";
  VmState& vm = found->second;
  if (body.state == DomainState::absent) return gone(entry, *host, body, vm);
  vm.awaiting.erase(host->node);
  // Between two hosts it is nowhere: how the migration ends tells where it is.
  const bool moves = vm.operation && is_move(vm.operation->kind);
  if (moves && takes_part(*vm.operation, *host)) return "it is being moved";
  if (vm.leftover && vm.leftover->executor == *host) return "that is a copy, and to be destroyed";
  const auto known = vm.holders.find(*host);
  const bool expected =
      known != vm.holders.end() && (vm.operation || known->second.state != DomainState::absent);
  if (!expected) {
    note_unexpected(state, body.vm, vm, *host, body.state);
    demand_durable(state);
  }
  if (is_active(body.state)) vm.awaiting.clear();
  Sighting now{body.state, body.agent, {}, body.health, body.health_reason, body.answered};
  now.migrating_out =
      is_migrating_out(body, known != vm.holders.end() && known->second.migrating_out);
  if (now.migrating_out) demand_durable(state);  // R30: it must outlive a power failure of all
  see(state, body.vm, vm, *host, std::move(now));
  return {};
}

std::string on(Entry& entry, const InventoryDone& body) {
  ClusterState& state = entry.state;
  if (!speaker(entry)) return "an earlier daemon said this";
  Member& member = state.view.members.at(entry.sender);
  if (member.phase != MemberPhase::synced) return "is not synced";
  NodeState& node = state.nodes[entry.sender];
  // That is told whether libvirt has answered or not, and says nothing else.
  node.facts.no_quorum = body.facts.no_quorum;
  if (body.facts.no_quorum) return {};
  member.inventory_done = true;
  if (node.facts.problem != body.facts.problem && !body.facts.problem.empty()) {
    record(state, EventKind::alarm, entry.sender, std::nullopt,
           node_name(state, entry.sender) + ": " + body.facts.problem);
  }
  node.facts = body.facts;
  return {};
}

namespace {

// It starts although those that should run before it do not, or are not healthy: the wait is
// bounded.
void note_impatience(ClusterState& state, const VmId& id, const VmState& vm) {
  if (waits_for(state, id, vm.eligible_since, state.time)) return;
  const auto missed = waits_for(state, id, state.time, state.time);
  if (!missed) return;
  record(state, EventKind::alarm, std::nullopt, id,
         vm.name + " starts all the same, as start_after_timeout is over (" + *missed + ")");
}

}  // namespace

std::string on(Entry& entry, const StartVm& body) {
  ClusterState& state = entry.state;
  if (std::string no = check_start(entry, body); !no.empty()) return no;
  VmState& vm = state.vms.at(body.vm);
  const bool first_attempt = !vm.failures.starts.since;
  if (first_attempt) note_impatience(state, body.vm, vm);
  const Timers& timers = state.config.cluster.timers;
  vm.generation = vm.generation.next();
  vm.holders[body.on] = Sighting{};
  vm.awaiting.clear();  // from here on the cluster knows where it runs
  const VmDeclaration& declaration = *vm_declaration(state, vm);
  vm.disks = declaration.domain.disks;
  vm.started_with = declaration.domain.size;
  vm.size = size_of(state.config, declaration);
  VmOperation operation;
  operation.id = entry.id;
  operation.kind = VmOpKind::start;
  operation.executor = body.on;
  operation.executor_incarnation = state.view.members.at(body.on.node).incarnation;
  operation.cause = body.cause;
  operation.since = state.time;
  operation.deadline = state.time + timers.start_timeout * 2;
  vm.operation = operation;
  vm.restart_ordered = false;
  vm.moving.ordered = false;  // that was about another run of it
  vm.moving.to.reset();
  // A retry may repeat every few seconds for hours, and would displace the rest of the history.
  if (!is_retry(state, vm, body.on.node, state.time)) {
    HistoryEvent& event = record(state, EventKind::vm_starting, body.on.node, body.vm,
                                 vm.name + " starts on " + node_name(state, body.on.node) +
                                     (overfull(state, body.on.node) ? ", in degraded mode" : ""));
    if (first_attempt) event.cause = body.cause;  // the metrics count one restart
  }
  if (VmRecovery* recovery = recovery_of(state, body.vm, vm)) {
    if (!recovery->planned) recovery->planned = state.time;
    recovery->to = body.on.node;
  }
  demand_durable(state);  // a holder must outlive a crash of all others (docs/decisions/0005)
  return {};
}

namespace {

std::string check_unhealthy(const ClusterState& state, const StopVm& body) {
  const VmState& vm = state.vms.at(body.vm);
  if (vm.holders.at(body.on).health != Health::unhealthy) return "its guest is not unhealthy";
  if (desired(vm) != DesiredState::running) return "it is not wanted running";
  if (!heals(state, vm)) return "nothing is to be done about its health";
  return HealthBrakes(state, state.time).of(body.vm, body.on).reason;
}

std::string check_diskless(const ClusterState& state, const StopVm& body) {
  const VmState& vm = state.vms.at(body.vm);
  if (vm.holders.at(body.on).state != DomainState::paused_io_error) return "it has its disk";
  if (desired(vm) != DesiredState::running) return "it is not wanted running";
  return DiskBrakes(state, state.time).of(body.vm, body.on).reason;
}

// Why a stop that rests on how the guest is must not be; empty: it may, or rests on something else.
std::string check_condition(const ClusterState& state, const StopVm& body) {
  if (body.cause == Cause::unhealthy) return check_unhealthy(state, body);
  if (body.cause == Cause::io_error) return check_diskless(state, body);
  return {};
}

std::string stop_text(Cause cause) {
  if (cause == Cause::preempted) return " to make room";
  if (cause == Cause::unhealthy) return ", as its guest is unhealthy";
  if (cause == Cause::io_error) return ", as its disk cannot be reached from there";
  return {};
}

}  // namespace

std::string on(Entry& entry, const StopVm& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return "its planner is not synced";
  if (!state.armed) return disarm_text(state);
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end() || found->second.tombstone) return "no such VM";
  VmState& vm = found->second;
  if (vm.generation != body.generation) return "planned on an earlier generation";
  if (vm.operation) return "another operation is open";
  if (!vm.holders.contains(body.on)) return "that host does not hold it";
  const Member* member = synced_member(state, body.on.node);
  if (member == nullptr || member->boot != body.on.boot) return "the host is no synced member";
  if (std::string no = check_condition(state, body); !no.empty()) return no;
  const bool makes_room = body.cause == Cause::preempted;
  if (makes_room && !is_preemptible(state, Relations(state.config, vm.name), body.vm)) {
    return "it is not preemptible";
  }
  const Duration patience = shutdown_patience(state, vm, body.cause);
  vm.generation = vm.generation.next();
  VmOperation operation;
  operation.id = entry.id;
  operation.kind = VmOpKind::stop;
  operation.executor = body.on;
  operation.executor_incarnation = member->incarnation;
  operation.cause = body.cause;
  operation.since = state.time;
  operation.deadline = state.time + patience + state.config.cluster.timers.destroy_timeout * 2;
  const HealthPolicy* health = health_policy(state, vm);
  const bool dumped = body.cause == Cause::unhealthy && health != nullptr;
  if (dumped) operation.deadline = operation.deadline + health->memory_dump;
  vm.operation = operation;
  record(
      state, EventKind::vm_stopping, body.on.node, body.vm,
      vm.name + " is being stopped on " + node_name(state, body.on.node) + stop_text(body.cause));
  return {};
}

namespace {

void close_start(Entry& entry, const VmClosed& body, VmState& vm, const VmOperation& operation) {
  ClusterState& state = entry.state;
  const Host& host = operation.executor;
  const bool alive = body.state != DomainState::absent;
  if (alive) {
    record_start_success(vm, host.node);
    Sighting now = vm.holders[host];
    now.state = body.state;
    see(state, body.vm, vm, host, std::move(now));
    if (VmRecovery* recovery = recovery_of(state, body.vm, vm)) {
      if (!recovery->create_returned) recovery->create_returned = state.time;
    }
    return;
  }
  vm.failures.reason = "the start on " + node_name(state, host.node) +
                       " failed: " + describe(body.start_error, body.detail);
  if (record_start_failure(state, vm, operation, body.start_error, body.detail)) {
    record(state, EventKind::vm_failed, host.node, body.vm,
           vm.name + " failed to start on " + node_name(state, host.node) + ": " +
               describe(body.start_error, body.detail));
  }
  // The VM has not run, so the waits that count from eligible_since must not begin again.
  const ClusterTime eligible_since = vm.eligible_since;
  const bool declared = !vm.tombstone;
  release(state, body.vm, host);  // may erase a tombstone
  if (declared) vm.eligible_since = eligible_since;
}

// It is there still. Ordered again at once, it would only fill the history.
void fail_stop(ClusterState& state, const VmClosed& body, VmState& vm, const Host& host) {
  const Timers& timers = state.config.cluster.timers;
  const Duration wait =
      backoff(timers.destroy_timeout, timers.restart_backoff_max, ++vm.stops_failed);
  vm.next_stop = state.time + wait;
  vm.failures.reason = "its stop failed" + (body.detail.empty() ? "" : ": " + body.detail);
  record(state, EventKind::alarm, host.node, body.vm,
         vm.name + " could not be stopped on " + node_name(state, host.node) + ": " + body.detail +
             "; the next try follows in " + std::to_string(wait.count() / 1000) +
             " s, or at once by `clusterctl vm stop " + vm.name + "`");
}

// To a host where no guest waits for its disk, if any has room.
void flee(ClusterState& state, const VmId& id, VmState& vm, NodeId from) {
  const FlatSet<NodeId> failing = DiskBrakes(state, state.time).failing(id, from);
  count_failure(state, id, vm, from, "its disk could not be reached from there", true);
  const auto here = vm.failures.avoid_until.find(from);
  if (here == vm.failures.avoid_until.end()) return;
  const ClusterTime until = here->second;
  for (const NodeId node : failing) vm.failures.avoid_until[node] = until;
}

void note_evidence(ClusterState& state, const VmClosed& body, const VmState& vm, const Host& host) {
  if (body.evidence.empty()) return;
  const std::string where = node_name(state, host.node);
  record(state, EventKind::vm_evidence, host.node, body.vm,
         "what " + vm.name + " looked like before is kept on " + where + " as " + body.evidence +
             ": `clusterctl vm evidence " + vm.name + "` there");
}

void close_stop(Entry& entry, const VmClosed& body, VmState& vm, const Host& host, Cause cause) {
  ClusterState& state = entry.state;
  note_evidence(state, body, vm, host);
  if (body.state != DomainState::absent) {
    Sighting now = vm.holders[host];
    now.state = body.state;
    see(state, body.vm, vm, host, std::move(now));
    const Sighting& seen = vm.holders.at(host);
    const bool well = cause == Cause::io_error ? seen.state != DomainState::paused_io_error
                                               : seen.health != Health::unhealthy;
    const bool for_condition = cause == Cause::unhealthy || cause == Cause::io_error;
    if (for_condition && body.outcome == Outcome::failed_without_effect && well) {
      record(state, EventKind::vm_healthy, host.node, body.vm,
             vm.name + " is not stopped: " + body.detail);
      return;
    }
    fail_stop(state, body, vm, host);
    return;
  }
  vm.last_host = host;
  if (cause == Cause::preempted || cause == Cause::maintenance) vm.next_cause = cause;
  if (vm.restart_ordered) vm.next_cause = Cause::restart_order;
  const bool again = !vm.restart_ordered && should_run(vm);
  if (cause == Cause::unhealthy && again) {
    const auto policy = resolved(state, vm);
    const bool away = policy && policy->health.on_unhealthy == OnUnhealthy::relocate;
    count_failure(state, body.vm, vm, host.node,
                  "its guest was unhealthy: " + vm.holders[host].health_reason, away)
        .cause = cause;
  } else if (cause == Cause::io_error && again) {
    flee(state, body.vm, vm, host.node);
  } else {
    record(state, EventKind::vm_stopped, host.node, body.vm, vm.name + " is stopped");
  }
  vm.restart_ordered = false;
  note_stalls(state, body.vm, host, Moment::before_a_change);  // without this one it may look over
  release(state, body.vm, host);
}

}  // namespace

std::string on(Entry& entry, const VmClosed& body) {
  ClusterState& state = entry.state;
  const auto host = speaker(entry);
  if (!host) return "an earlier daemon said this";
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return "no such VM";
  VmState& vm = found->second;
  if (vm.leftover && vm.leftover->id == body.op) {
    if (vm.leftover->executor != *host) return "another host executes it";
    close_leftover(entry, body, vm);
    return {};
  }
  if (!vm.operation || vm.operation->id != body.op) return "that operation is closed";
  if (vm.operation->executor != *host) return "another host executes it";
  if (body.outcome == Outcome::unknown) {
    vm.operation->unknown = true;
    vm.operation->detail = body.detail;
    return {};
  }
  const VmOpKind kind = vm.operation->kind;
  const Cause cause = vm.operation->cause;
  vm.awaiting.erase(host->node);
  // A discarded copy has never run, so a departure record on its node is about an earlier run.
  const bool held = body.state == DomainState::absent && kind != VmOpKind::discard &&
                    hold_if_departed(state, body.vm, vm, *host, body.external, StopCause::none);
  if (is_move(kind)) {
    close_move(entry, body, vm, *host);
    return {};
  }
  const VmOperation operation = *std::exchange(vm.operation, std::nullopt);
  if (held) {
    release(state, body.vm, *host);
    return {};
  }
  if (kind == VmOpKind::start) close_start(entry, body, vm, operation);
  if (kind == VmOpKind::stop) close_stop(entry, body, vm, *host, cause);
  return {};
}

void release(ClusterState& state, VmId id, const Host& host) {
  const auto found = state.vms.find(id);
  if (found == state.vms.end()) return;
  found->second.holders.erase(host);
  found->second.eligible_since = state.time;
  found->second.stops_failed = 0;
  found->second.next_stop = ClusterTime{};
  const VmState& vm = found->second;
  if (vm.tombstone && vm.holders.empty() && !vm.leftover && !vm.hold) state.vms.erase(found);
}

HistoryEvent& count_failure(ClusterState& state, VmId id, VmState& vm, NodeId node,
                            std::string reason, bool away) {
  const Timers& timers = state.config.cluster.timers;
  const auto policy = resolved(state, vm);
  const RestartPolicy restart = policy ? policy->restart : RestartPolicy{};
  FailureRecord& failures = vm.failures;
  const auto expired = [&](ClusterTime at) { return state.time - at > restart.window; };
  std::erase_if(failures.recent, expired);
  erase_if(failures.avoid_until, [&](const auto& avoid) { return avoid.second <= state.time; });
  if (failures.recent.empty() && failures.avoid_until.empty()) {
    failures.relocations = 0;
    failures.backoff = 0;
  }
  failures.recent.push_back(state.time);
  failures.reason = reason;

  std::string next;
  if (failures.recent.size() <= restart.attempts && !away) {
    // The first restart comes at once; later ones wait, twice as long each time.
    Duration delay{0};
    for (std::uint32_t i = 0; i < failures.backoff; ++i) {
      delay = std::min(delay.count() == 0 ? timers.restart_backoff : delay * 2,
                       timers.restart_backoff_max);
    }
    ++failures.backoff;
    failures.next_try = state.time + delay;
    vm.next_cause = Cause::restart_in_place;
    next = "it is restarted";
  } else if (failures.relocations < restart.relocations) {
    ++failures.relocations;
    failures.recent.clear();
    failures.avoid_until[node] = state.time + restart.window;
    failures.next_try = state.time;
    vm.next_cause = Cause::relocation;
    next = "it is tried on another node";
  } else {
    failures.given_up = true;
    failures.next_try = state.time + timers.failed_retry;
    vm.next_cause = Cause::desired;
    next = "it has failed too often and is tried again slowly; `clusterctl vm start " + vm.name +
           "` tries at once";
  }
  return record(state, EventKind::vm_failed, node, id,
                vm.name + " failed on " + node_name(state, node) + ": " + reason + "; " + next);
}

}  // namespace clusterd::apply_detail
