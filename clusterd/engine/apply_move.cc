// Live migration (R24, docs/decisions/0015): both hosts hold the VM until one of them has told that
// it does not run it.
//
// The copy runs on at the target only if the source's libvirt says that it has handed everything
// over. What else may have become of the source (it died, its guest crashed, its answer got lost),
// the guest may have written to its disks since it was copied: then the copy is destroyed, and the
// VM starts anew.
#include <algorithm>

#include "clusterd/engine/admission.h"
#include "clusterd/engine/apply_detail.h"
#include "clusterd/engine/balance.h"
#include "clusterd/engine/hold.h"
#include "clusterd/engine/moves.h"

namespace clusterd::apply_detail {
namespace {

std::string check_migration(const Entry& entry, const MigrateVm& body) {
  const ClusterState& state = entry.state;
  if (std::string no = check_run(entry, body.vm, body.generation); !no.empty()) return no;
  const VmState& vm = state.vms.at(body.vm);
  const auto holder = vm.holders.find(body.from);
  if (holder == vm.holders.end() || vm.holders.size() != 1)
    return "that host does not hold it alone";
  if (holder->second.state != DomainState::running) return "it does not run";
  if (is_migrating_out(vm)) return "an external migration of it is in progress";
  if (vm.leftover) return "what its last migration has left is still to be destroyed";
  if (body.cause == Cause::balance) {
    if (std::string no = balance_refusal(state, vm, state.time); !no.empty()) return no;
  }
  for (const Host& host : {body.from, body.to}) {
    const Member* member = synced_member(state, host.node);
    const bool there = member != nullptr && member->boot == host.boot && member->inventory_done;
    if (!there) return node_name(state, host.node) + " is no synced member";
  }
  // S4 holds at every arrival, whatever the planner believed.
  const auto place = destination(state, body.vm, body.to.node, state.time);
  const auto* none = std::get_if<NoCandidate>(&place);
  return none == nullptr ? "" : sentence(state, *none);
}

// The same operation, as it goes on at the target.
VmOperation at_target(const ClusterState& state, VmOperation operation, VmOpKind kind) {
  const Member* member = member_of(state, operation.target->node);
  operation.kind = kind;
  operation.executor = *operation.target;
  operation.executor_incarnation = member == nullptr ? Incarnation{} : member->incarnation;
  operation.deadline = state.time + state.config.cluster.timers.start_timeout * 2;
  operation.unknown = false;
  operation.detail.clear();
  return operation;
}

// Precondition: the target holds the VM already.
void pass_to_target(ClusterState& state, VmState& vm, VmOpKind kind) {
  vm.generation = vm.generation.next();  // what was seen before says nothing about this
  vm.operation = at_target(state, *vm.operation, kind);
}

// When libvirt drops an incoming copy, the hook cannot distinguish it from a domain that has left,
// and writes a departure record. That record must not count as news from a fenced node.
void ignore_departures_from(const ClusterState& state, VmId id, VmState& vm, NodeId target) {
  if (was_lost_with(state, id, vm, target)) vm.failover = 0;
}

// The guest is still at the source, which has never said anything else: the VM is free again, and
// its copy is no holder.
void leave_copy(ClusterState& state, VmState& vm) {
  if (vm.holders.erase(*vm.operation->target) != 0) {
    vm.leftover = at_target(state, *vm.operation, VmOpKind::discard);
  }
  vm.operation.reset();
}

void note_not_moved(ClusterState& state, VmId id, VmState& vm, const Host& host,
                    const std::string& why) {
  const Timers& timers = state.config.cluster.timers;
  Moving& moving = vm.moving;
  moving.problem = why.empty() ? "its migration failed" : why;
  moving.next =
      state.time + backoff(timers.destroy_timeout, timers.restart_backoff_max, ++moving.failed);
  moving.ordered = false;
  moving.to.reset();
  record(state, EventKind::vm_not_moved, host.node, id,
         vm.name + " stays on " + node_name(state, host.node) + ": " + moving.problem);
}

// The source has nothing of it any more. `copied`: its libvirt has handed everything over.
void leave_source(ClusterState& state, VmId id, VmState& vm, const Host& source, bool copied) {
  const Host target = *vm.operation->target;
  vm.last_host = source;
  vm.next_cause = Cause::host_lost;  // if it starts anew
  const auto copy = vm.holders.find(target);
  if (copy == vm.holders.end()) {
    vm.operation.reset();
  } else {
    // What has answered on the source is expected to answer there.
    copy->second = vm.holders.at(source);
    copy->second.state = DomainState::absent;
    copy->second.agent = false;
    pass_to_target(state, vm, copied ? VmOpKind::take_over : VmOpKind::discard);
  }
  release(state, id, source);
}

void close_source(Entry& entry, const VmClosed& body, VmState& vm, const Host& source) {
  ClusterState& state = entry.state;
  if (body.state == DomainState::absent) {
    const bool departed = vm.hold && vm.hold->source == source.node;
    const bool copied = body.outcome == Outcome::done && !departed;
    if (!copied && body.cause == StopCause::guest_shutdown) {
      vm.guest_off = true;
      record(state, EventKind::vm_guest_off, source.node, body.vm,
             vm.name + " was shut down from inside while it moved; `clusterctl vm start " +
                 vm.name + "` starts it");
    } else if (!copied && !vm.hold) {
      record(state, EventKind::vm_not_moved, source.node, body.vm,
             vm.name + " was lost on its way and starts anew: " + body.detail);
    }
    leave_source(state, body.vm, vm, source, copied);
    return;
  }
  Sighting now = vm.holders.at(source);
  now.state = body.state;
  see(state, body.vm, vm, source, std::move(now));
  note_not_moved(state, body.vm, vm, source, body.detail);
  ignore_departures_from(state, body.vm, vm, vm.operation->target->node);
  leave_copy(state, vm);
}

void close_take_over(Entry& entry, const VmClosed& body, VmState& vm, const Host& host) {
  ClusterState& state = entry.state;
  const VmOperation operation = *vm.operation;
  vm.operation.reset();
  if (body.state == DomainState::absent) {
    if (!vm.hold) {
      record(state, EventKind::vm_not_moved, host.node, body.vm,
             vm.name + " was lost on its way and starts anew: " + body.detail);
    }
    release(state, body.vm, host);
    return;
  }
  const std::optional<NodeId> from =
      vm.last_host ? std::optional(vm.last_host->node) : std::nullopt;
  Moving moving;
  moving.home = vm.moving.home;
  moving.rests_until = vm.moving.rests_until;
  if (operation.cause == Cause::maintenance && !moving.home) moving.home = from;
  if (operation.cause == Cause::move_order || operation.cause == Cause::balance) {
    moving.home.reset();
  }
  vm.moving = moving;
  Sighting now = vm.holders.at(host);
  now.state = body.state;
  see(state, body.vm, vm, host, std::move(now));
  record(state, EventKind::vm_moved, host.node, body.vm,
         vm.name + " has moved" + (from ? " from " + node_name(state, *from) : "") + " to " +
             node_name(state, host.node) + " within " +
             std::to_string((state.time - operation.since).count()) + " ms");
}

}  // namespace

std::string on(Entry& entry, const MigrateVm& body) {
  ClusterState& state = entry.state;
  if (std::string no = check_migration(entry, body); !no.empty()) return no;
  VmState& vm = state.vms.at(body.vm);
  vm.generation = vm.generation.next();
  vm.holders[body.to] = Sighting{};
  ignore_departures_from(state, body.vm, vm, body.to.node);
  VmOperation operation;
  operation.id = entry.id;
  operation.kind = VmOpKind::migrate;
  operation.executor = body.from;
  operation.executor_incarnation = state.view.members.at(body.from.node).incarnation;
  operation.cause = body.cause;
  operation.since = state.time;
  operation.deadline = state.time + state.config.cluster.migration.timeout +
                       state.config.cluster.timers.start_timeout;
  operation.target = body.to;
  vm.operation = operation;
  const bool balances = body.cause == Cause::balance;
  if (balances) vm.moving.rests_until = end_of_rest(state);
  record(state, EventKind::vm_moving, body.from.node, body.vm,
         vm.name + " moves from " + node_name(state, body.from.node) + " to " +
             node_name(state, body.to.node) + (balances ? ", as that pays (cluster.balance)" : ""))
      .cause = body.cause;
  demand_durable(state);
  return {};
}

std::string on(Entry& entry, const AdmitVm& body) {
  const auto found = entry.state.vms.find(body.vm);
  if (found == entry.state.vms.end()) return "no such VM";
  auto& operation = found->second.operation;
  if (!operation || operation->id != body.op) return "that operation is closed";
  const auto host = speaker(entry);
  if (!host || operation->kind != VmOpKind::migrate || operation->target != *host) {
    return "it does not come to this host";
  }
  operation->admitted = true;
  return {};
}

void close_move(Entry& entry, const VmClosed& body, VmState& vm, const Host& host) {
  switch (vm.operation->kind) {
    case VmOpKind::start:
    case VmOpKind::stop:
      return;
    case VmOpKind::migrate:
      return close_source(entry, body, vm, host);
    case VmOpKind::take_over:
      return close_take_over(entry, body, vm, host);
    case VmOpKind::discard:
      if (body.state != DomainState::absent) {
        vm.operation->unknown = true;  // it is tried again
        vm.operation->detail = body.detail;
        return;
      }
      vm.operation.reset();
      release(entry.state, body.vm, host);
      return;
  }
}

void close_leftover(Entry& entry, const VmClosed& body, VmState& vm) {
  if (body.outcome != Outcome::unknown && body.state == DomainState::absent) {
    forget_leftover(entry.state, body.vm, vm);
    return;
  }
  vm.leftover->unknown = true;  // it is tried again
  vm.leftover->detail = body.detail;
}

void forget_leftover(ClusterState& state, VmId id, VmState& vm) {
  vm.leftover.reset();
  if (vm.tombstone && vm.holders.empty() && !vm.hold) state.vms.erase(id);
}

bool lose_party(ClusterState& state, VmId id, VmState& vm, const Host& dead) {
  if (!vm.operation || !is_move(vm.operation->kind) || !takes_part(*vm.operation, dead)) {
    return false;
  }
  switch (vm.operation->kind) {
    case VmOpKind::start:
    case VmOpKind::stop:
    case VmOpKind::take_over:
      return false;  // it died there
    case VmOpKind::migrate:
      if (vm.operation->target == dead) {
        vm.holders.erase(dead);  // the source finds out that nobody answers
      } else {
        leave_source(state, id, vm, dead, false);
      }
      return true;
    case VmOpKind::discard:
      vm.operation.reset();
      release(state, id, dead);
      return true;
  }
  return false;
}

// ---- orders --------------------------------------------------------------------------------

namespace {

std::string order_stay(ClusterState& state, VmId id, VmState& vm) {
  const bool under_way = vm.operation && vm.operation->kind == VmOpKind::migrate;
  if (!under_way && !vm.moving.ordered) return vm.name + " is not being moved, or has left already";
  if (under_way) vm.operation->cancelled = true;
  vm.moving.ordered = false;
  vm.moving.to.reset();
  record(state, EventKind::order, std::nullopt, id, "order: " + vm.name + " stays where it is");
  demand_durable(state);
  return {};
}

// Its reserve, if the VM were on that node.
std::optional<Objection> objection_to_move(const ClusterState& state, const VmId& id, NodeId to) {
  ClusterState after = state;
  VmState& vm = after.vms.at(id);
  vm.holders = {{Host{to, state.view.members.at(to).boot}, vm.holders.begin()->second}};
  return objection_to(state, after, state.time);
}

}  // namespace

std::string order_move(Entry& entry, const OrderVm& body) {
  ClusterState& state = entry.state;
  VmState& vm = state.vms.at(body.vm);
  if (body.order == VmOrderKind::stay) return order_stay(state, body.vm, vm);
  if (vm.operation) return vm.name + " has an operation under way: wait for it";
  // Mostly that is a matter of a moment; without a daemon there nobody does it.
  if (vm.leftover && synced_member(state, vm.leftover->executor.node) == nullptr) {
    return "what the last migration of " + vm.name + " has left on " +
           node_name(state, vm.leftover->executor.node) + " is still to be destroyed there";
  }
  if (vm.moving.ordered) return vm.name + " is to be moved already";
  if (is_migrating_out(vm)) {
    return vm.name + " is being migrated outside clusterd: wait, or run `virsh domjobabort`";
  }
  const auto here = active_on(vm);
  if (!here || !should_run(vm) || vm.holders.size() != 1) return vm.name + " does not run";
  if (body.to == here->node) return vm.name + " is on " + node_name(state, here->node) + " already";
  const auto place = destination(state, body.vm, body.to, state.time);
  if (const auto* none = std::get_if<NoCandidate>(&place)) {
    return vm.name + " cannot move: " + sentence(state, *none);
  }
  const NodeId to = std::get<Chosen>(place).node;
  const auto objection = objection_to_move(state, body.vm, to);
  if (objection && objection->hinders) return vm.name + ": " + objection->text;
  if (objection) entry.note = vm.name + ": " + objection->text;
  // Who must be together goes together, one after the other.
  std::vector<VmId> group = Relations(state.config).of(body.vm).group;
  if (group.empty()) group.push_back(body.vm);
  for (const VmId& id : group) {
    VmState& member = state.vms.at(id);
    if (!member.holders.contains(*here)) continue;
    member.moving = Moving{true, to, 0, state.time, {}, member.moving.home, end_of_rest(state)};
  }
  record(state, EventKind::order, here->node, body.vm,
         "order: move " + vm.name + " to " + node_name(state, to));
  demand_durable(state);
  return {};
}

void end_maintenance(ClusterState& state, NodeId id) {
  state.nodes.at(id).maintenance = false;
  state.nodes.at(id).drained_boot.reset();
  for (auto& [vm_id, vm] : state.vms) {
    if (vm.moving.home == id) vm.moving.next = state.time;
  }
}

// The reserve is there to be spent on this: what it costs is told, and hinders nobody.
std::string order_maintenance(Entry& entry, const OrderNode& body) {
  ClusterState& state = entry.state;
  const NodeId id = body.host.node;
  const std::string name = node_name(state, id);
  const bool drain = body.order == NodeOrderKind::drain;
  NodeState& node = state.nodes.at(id);
  if (!drain && !node.maintenance) return name + " is not drained";
  // Who drains it for longer, or is asked by a shutdown of a host that somebody has drained.
  if (drain && node.maintenance) {
    if (body.until_boot || !node.drained_boot) return {};
    node.drained_boot.reset();
    record(state, EventKind::order, id, std::nullopt, "order: drain " + name + ", beyond its boot");
    demand_durable(state);
    return {};
  }
  if (drain && !body.force) {
    if (std::string no = drain_brake(state, {id}); !no.empty()) return no;
  }
  ClusterState after = state;
  after.nodes.at(id).maintenance = drain;
  if (drain) {
    const auto objection = objection_to(state, after, state.time);
    if (objection) entry.note = "while " + name + " is drained: " + objection->text;
  }
  record(state, EventKind::order, id, std::nullopt,
         std::string("order: ") + (drain ? "drain " : "resume ") + name +
             (body.until_boot ? ", until it has booted again" : ""));
  if (drain) {
    node.maintenance = true;
    leave_off(node);
    if (body.until_boot) node.drained_boot = node.boot;
  } else {
    end_maintenance(state, id);
  }
  demand_durable(state);
  return {};
}

}  // namespace clusterd::apply_detail
