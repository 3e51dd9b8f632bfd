// A live migration, as far as this node takes part in it (R24): as the source, which copies the
// guest, or as the target, which lets it in, and then lets the copy run on or destroys it.
#include <algorithm>

#include "clusterd/engine/controller_impl.h"
#include "clusterd/engine/report_vm.h"

namespace clusterd {
namespace {

constexpr Duration kAdmission{10000};  // a target that has said nothing after this will not

}  // namespace

void Controller::Impl::dispatch_move(const VmId& id, const VmState& vm,
                                     const VmOperation& operation) {
  if (!takes_part(operation, self_host())) return;
  const bool known = vm_operations.contains(operation.id);
  if (operation.kind == VmOpKind::migrate && operation.executor == self_host()) {
    if (known) {
      end_migration(vm, vm_operations.at(operation.id));
    } else if (may_begin(operation) && view_brake(state).empty()) {
      begin_migration(id, vm);
    }
    return;
  }
  // The guest stands still now, and nobody else need know of it first: all hold this host for a
  // holder since before it left, and it is gone from the other one.
  if (operation.kind != VmOpKind::take_over && !may_begin(operation)) return;
  if (operation.kind == VmOpKind::migrate) {
    if (operation.admitted || !view_brake(state).empty()) return;
    // What was to let the guest run on while it was here may still be on its way to libvirt, and
    // must not meet its copy.
    const auto waited = diskless.find(id);
    if (waited != diskless.end() && waited->second.told) return;
    if (!known) {
      open_local(id, operation);
      effects.push_back(AdmitMigration{operation.id, id});
    }
    multicast_once(AdmitVm{operation.id, id});
    return;
  }
  const bool discards = operation.kind == VmOpKind::discard;
  if (known || (!discards && !view_brake(state).empty())) return;
  LocalVmOperation& local = open_local(id, operation);
  if (first_time(operation.id)) {
    carry_out_here(operation.id, local);
  } else {
    find_out(operation.id, local);
  }
}

bool Controller::Impl::may_begin(const VmOperation& operation) const {
  return stable(operation.id.index) && durable_everywhere(state.durable_floor);
}

LocalVmOperation& Controller::Impl::open_local(const VmId& id, const VmOperation& operation) {
  LocalVmOperation& local = vm_operations[operation.id];
  local.vm = id;
  local.kind = operation.kind;
  // A new run begins here. The migration that ended the previous one must not cause a hold (R30).
  const auto cause = stop_causes.find(id);
  const bool arrives = operation.kind == VmOpKind::start || operation.target == self_host();
  if (arrives && cause != stop_causes.end() && cause->second == StopCause::migrated) {
    stop_causes.erase(cause);
  }
  return local;
}

void Controller::Impl::find_out(const OpId& op, LocalVmOperation& local) {
  local.look = next_look++;
  const bool leaves = local.kind == VmOpKind::migrate;
  effects.push_back(RevokeAndLook{op, local.vm, local.look, leaves});
}

// What the target of a migration does in the end.
void Controller::Impl::carry_out_here(const OpId& op, const LocalVmOperation& local) {
  // Whom libvirt cannot let run on in time is given up, and boots anew.
  const bool late = cluster_now() > open_operation(local.vm, op)->deadline;
  if (local.kind == VmOpKind::take_over && !late) {
    effects.push_back(DispatchTakeOver{op, local.vm, timers().start_timeout});
  } else {
    effects.push_back(DispatchStop{op, local.vm, Duration(0), timers().destroy_timeout});
  }
}

// Why the guest is to stay after all; empty: it goes.
std::string Controller::Impl::stays(const VmState& vm) const {
  const VmOperation& operation = *vm.operation;
  const Member* target = synced_member(state, operation.target->node);
  if (operation.cancelled) return "an operator wants it to stay";
  // Nobody would be here to tell that it has left, and its copy would wait for that word.
  if (leaving) return "the daemon there is being stopped";
  if (!should_run(vm)) return "it is not wanted running any more";
  // Nor may anybody let its copy run on.
  if (state.view.authority == Authority::restricted) return view_brake(state);
  if (state.nodes.at(operation.target->node).departure) {
    return "the daemon on " + node_name(state, operation.target->node) + " is being stopped";
  }
  if (target == nullptr || target->boot != operation.target->boot) {
    return node_name(state, operation.target->node) + " has dropped out";
  }
  if (state.nodes.at(operation.target->node).facts.no_quorum) {
    return node_name(state, operation.target->node) + " has lost the quorum";
  }
  return {};
}

void Controller::Impl::begin_migration(const VmId& id, const VmState& vm) {
  const VmOperation& operation = *vm.operation;
  const NodeId target = operation.target->node;
  std::string why = stays(vm);
  if (why.empty() && !operation.admitted) {
    const ClusterTime limit = operation.since + kAdmission;
    if (cluster_now() < limit) {
      wake_at(limit);
      return;
    }
    why = node_name(state, target) + " has not let it in";
  }
  LocalVmOperation& local = open_local(id, operation);
  const bool ours = operation.executor_incarnation == self.incarnation;
  if (why.empty() && first_time(operation.id) && ours) {
    const NodeDeclaration* declaration = node_declaration(state, target);
    const bool named = declaration != nullptr && !declaration->address.empty();
    const MigrationSettings& how = state.config.cluster.migration;
    local.until = now + how.timeout;
    wake_at(local.until);
    effects.push_back(DispatchMigration{
        operation.id, id, target, named ? declaration->address : node_name(state, target), how});
    return;
  }
  // If an earlier daemon has begun it, it is ended before anybody looks.
  local.closing.detail = why;
  find_out(operation.id, local);
}

// Called off, or without an end in sight.
void Controller::Impl::end_migration(const VmState& vm, LocalVmOperation& local) {
  std::string why = local.ended_for.empty() ? stays(vm) : local.ended_for;
  if (why.empty() && now >= local.until) {
    why = "it was not there after " +
          std::to_string(state.config.cluster.migration.timeout.count() / 1000) +
          " s (cluster.migration.timeout)";
  }
  if (why.empty()) {
    wake_at(local.until);
  } else {
    call_off(vm.operation->id, local, why);
  }
}

void Controller::Impl::call_off(const OpId& op, LocalVmOperation& local, const std::string& why) {
  static constexpr Duration kAgain{1000};  // libvirt may not have begun when it was told
  if (local.ended || local.look != 0) return;
  if (local.ended_for.empty()) {
    local.ended_for = why;
    local.until = now;
  }
  if (now >= local.until) {
    local.until = now + kAgain;
    effects.push_back(CancelMigration{op, local.vm});
  }
  wake_at(local.until);
}

// Nobody could let the copies run on: the guests stay, and run.
void Controller::Impl::stay_without_quorum() {
  if (!view || view->quorum.quorate) return;
  for (auto& [op, local] : vm_operations) {
    const auto vm = state.vms.find(local.vm);
    const bool leaves = local.kind == VmOpKind::migrate && vm != state.vms.end() &&
                        vm->second.operation && vm->second.operation->executor == self_host();
    if (leaves) call_off(op, local, "its host has lost the quorum");
  }
  if (!synced_here()) return;
  // Others may have one, and would wait for ever for what this host has not begun.
  if (!state.nodes.at(self.node).facts.no_quorum) return;  // they would give it to this one again
  if (state.nodes.at(*coordinator(state)).facts.no_quorum) return;
  for (const auto& [id, vm] : state.vms) {
    const auto& start = vm.operation;
    const bool ours = start && start->kind == VmOpKind::start && start->executor == self_host();
    if (!ours || vm_operations.contains(start->id)) continue;
    LocalVmOperation& local = open_local(id, *start);
    if (first_time(start->id)) local.closing.detail = "its host has lost the quorum";
    find_out(start->id, local);
  }
  for (const auto& [id, node] : state.nodes) {
    if (!node.power || node.power->executor != self_host()) continue;
    const OpId& op = node.power->id;
    if (power_operations.contains(op)) continue;
    const Outcome outcome = first_time(op) ? Outcome::failed_without_effect : Outcome::unknown;
    LocalPowerOperation& local = power_operations[op];
    local.ended = true;
    local.closing = PowerClosed{op, id, outcome, {}, {}, "its executor has lost the quorum"};
    wake_at(now);  // it is told in the next step
  }
}

// Only this host's libvirt knows. Nothing is decided by it, so it stands in no log.
void Controller::Impl::on(const CopyProgress& event) {
  if (synced_here() && vm_operations.contains(event.op)) multicast(event);
}

void Controller::Impl::hear_copy(const Delivered& event, const CopyProgress& copy) {
  const VmOperation* open = open_operation(copy.vm, copy.op);
  if (open == nullptr || open->executor.node != event.sender.node) return;
  std::erase_if(
      copies, [&](const auto& old) { return open_operation(old.first, old.second.op) == nullptr; });
  copies[copy.vm] = copy;
  const std::string text = state.vms.at(copy.vm).name + ": " + copy_text(copy);
  for (const auto& [command, waiter] : waiters) {
    const bool its = waiter.wait_vm == copy.vm || waiter.wait_drain == event.sender.node;
    if (its) answer(waiter.client, ReplyCode::done, text, true);
  }
}

std::optional<Outcome> Controller::Impl::seen_end(const LocalVmOperation& local,
                                                  DomainState found) const {
  const bool there = found != DomainState::absent;
  switch (local.kind) {
    case VmOpKind::start:
      return there ? Outcome::done : Outcome::failed_without_effect;
    case VmOpKind::stop:
      return there ? Outcome::failed_without_effect : Outcome::done;
    case VmOpKind::migrate: {
      if (found == DomainState::paused_incoming) return std::nullopt;  // between the hosts
      const auto cause = stop_causes.find(local.vm);
      const bool copied = cause != stop_causes.end() && cause->second == StopCause::migrated;
      return !there && copied ? Outcome::done : Outcome::failed_without_effect;
    }
    case VmOpKind::take_over:
      if (!there) return Outcome::failed_without_effect;
      if (found == DomainState::paused || found == DomainState::paused_incoming)
        return std::nullopt;
      return Outcome::done;
    case VmOpKind::discard:
      return there ? std::nullopt : std::optional(Outcome::done);
  }
  return std::nullopt;
}

}  // namespace clusterd
