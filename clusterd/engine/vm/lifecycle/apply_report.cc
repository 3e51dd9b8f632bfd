// Applies what nodes report about their VMs and about themselves.
#include <utility>
#include <variant>

#include "clusterd/engine/cluster/fencing/stuck_start.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/vm/constraints/cpu_features.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/devices/offline_growth.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/lifecycle/apply_vm.h"
#include "clusterd/engine/vm/lifecycle/observation.h"
#include "clusterd/engine/vm/lifecycle/restart_policy.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fault_tolerance.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// If the VM is active on two nodes, raise an alarm. Never destroy a copy automatically.
void record_unexpected(ClusterState& state, VmId id, const VmState& vm, const NodeBoot& host,
                       DomainState found) {
  const std::string node = node_name(state, host.node);
  if (const auto other = active_on(vm); other && *other != host) {
    record(state, EventKind::vm_duplicate, host.node, id,
           notice::vm_duplicate(vm.name, node, node_name(state, other->node)));
    return;
  }
  record(state, EventKind::vm_unexpected, host.node, id,
         found == DomainState::unknown ? notice::vm_process_found(vm.name, node)
                                       : notice::vm_adopted(vm.name, node));
}

// A saved VM is active on `node`. Only its source permits the restore that ends the hold. A run on
// any other node makes the saved copy outdated.
void follow_saved_vm(ClusterState& state, VmState& vm, NodeId node) {
  if (is_saved_on(vm, node)) {
    vm.hold.reset();
  } else {
    vm.hold->cause = HoldCause::migrated;
  }
  demand_durable(state);
}

Notice failure_reason(StopCause cause) {
  switch (cause) {
    case StopCause::none:
      break;
    case StopCause::guest_shutdown:
      return notice::failure_guest_shutdown();
    case StopCause::destroyed:
      return notice::failure_destroyed();
    case StopCause::crashed:
      return notice::failure_guest_crashed();
    case StopCause::failed:
      return notice::failure_qemu_died();
    case StopCause::migrated:
      return notice::failure_migrated_away();
  }
  return notice::failure_found_stopped();
}

std::optional<Notice> apply_absence(ClusterState& state, const NodeBoot& host, const ReportVm& body,
                                    VmState& vm) {
  if (!vm.holders.contains(host)) {
    // A fenced node may return with a departure record (core/hold.h). The generation is not
    // checked, because later starts on other nodes do not invalidate that record.
    const bool departed = body.external == ExternalMigration::departed;
    if (departed && was_lost_with(state, body.vm, vm, host.node)) {
      // A saved copy must not resume after another run has changed the disks.
      const bool resumable = body.saved && last_ran_on_lost_boot(vm, host.node);
      place_hold(state, body.vm, vm, host.node, resumable ? HoldCause::saved : HoldCause::migrated);
    }
    return std::nullopt;
  }
  // R7: only a query that began after the last intent may remove a holder.
  if (body.generation != vm.generation) return notice::stale_generation(vm.name);
  if (vm.operation && takes_part(*vm.operation, host)) {
    return notice::operation_in_progress(vm.name);
  }
  const bool held =
      hold_if_departed(state, body.vm, vm, host, body.external, body.cause, body.saved);
  const bool was_present = vm.holders.at(host).state != DomainState::absent;
  // A secondary would repeat what the guest has done itself.
  if (body.cause == StopCause::guest_shutdown || body.cause == StopCause::crashed) {
    void_secondary(state, body.vm, VoidCause::decision, notice::secondary_guest_ended());
  }
  if (!held && was_present) {
    vm.last_host = host;
    if (synchronized_secondary(vm) != nullptr) {
      vm.next_cause = Cause::restart_in_place;  // in case the takeover fails
      record(
          state, EventKind::fault_tolerance, host.node, body.vm,
          notice::primary_ended(vm.name, node_name(state, host.node), failure_reason(body.cause)));
    } else if (!should_run(vm)) {
      record(state, EventKind::vm_stopped, host.node, body.vm, notice::vm_stopped(vm.name));
    } else if (body.cause == StopCause::guest_shutdown) {
      on_guest_shutdown(state, body.vm, vm, host.node, notice::vm_guest_off(vm.name));
    } else {
      count_failure(state, body.vm, vm, host.node, failure_reason(body.cause));
    }
  }
  release_holder(state, body.vm, host);
  return std::nullopt;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportVm& body) {
  ClusterState& state = entry.state;
  const auto sender = reporting_host(entry, body.vm);
  if (const auto* rejection = std::get_if<Notice>(&sender)) return *rejection;
  const NodeBoot& host = std::get<NodeBoot>(sender);
  VmState& vm = state.vms.at(body.vm);
  vm.awaiting.erase(host.node);
  if (body.state == DomainState::absent) return apply_absence(state, host, body, vm);
  // Both nodes of a migration have a domain. Only its result determines where the VM runs.
  if (vm.operation && is_migration(vm.operation->kind) && takes_part(*vm.operation, host)) {
    return notice::report_during_migration(vm.name);
  }
  const Secondary* secondary = secondary_of(vm);
  if ((vm.stale_target && vm.stale_target->executor == host) ||
      (secondary != nullptr && secondary->host == host)) {
    return notice::report_of_stale_target(vm.name);
  }
  const auto known = vm.holders.find(host);
  const bool expected =
      known != vm.holders.end() && (vm.operation || known->second.state != DomainState::absent);
  if (!expected) {
    record_unexpected(state, body.vm, vm, host, body.state);
    vm.definition.cpu.reset();  // it may be another run
    void_secondary(state, body.vm, VoidCause::decision, notice::secondary_superseded());
    demand_durable(state);
  }
  if (is_active(body.state)) vm.awaiting.clear();
  if (is_active(body.state) && vm.hold && vm.hold->cause == HoldCause::saved) {
    follow_saved_vm(state, vm, host.node);
  }
  if (!body.machine.empty()) vm.definition.machine = body.machine;
  if (body.core_flag) vm.definition.core_flag = *body.core_flag;
  ObservedState observed{body.state,  body.agent,         {},
                         body.health, body.health_reason, body.passed_checks};
  observed.migrating_out =
      is_migrating_out(body, known != vm.holders.end() && known->second.migrating_out);
  // If this node dies, the flag places a hold (R30), so it must survive a cluster-wide power loss.
  if (observed.migrating_out) demand_durable(state);
  observe_vm(state, body.vm, vm, host, std::move(observed));
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportAbsent& body) {
  const auto host = sending_member(entry);
  if (!host) return notice::sender_not_member();
  if (is_dead(entry.state, *host)) return notice::sender_confirmed_dead();
  VmTable& vms = entry.state.vms;
  for (const VmId& id : body.vms) {
    if (const auto vm = vms.find(id); vm != vms.end()) vm->second.awaiting.erase(host->node);
  }
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const GuestRebooted& body) {
  const auto host = sending_member(entry);
  if (!host) return notice::sender_not_member();
  const auto found = entry.state.vms.find(body.vm);
  if (found == entry.state.vms.end()) return notice::unknown_vm(body.vm.str());
  VmState& vm = found->second;
  if (!vm.holders.contains(*host)) return {};  // the run has ended in the meantime
  record(entry.state, EventKind::vm_rebooted, host->node, body.vm,
         notice::vm_rebooting(vm.name, body.reason));
  follow_reboot(entry.state, vm);
  return {};
}

std::optional<Notice> on(ApplyContext& entry, const InventoryDone& body) {
  ClusterState& state = entry.state;
  if (!sending_member(entry)) return notice::sender_not_member();
  Member& member = state.view.member(entry.sender);
  if (member.phase != MemberPhase::synced) return notice::sender_not_synced();
  NodeState& node = state.nodes[entry.sender];
  // A node reports the loss of quorum without waiting for libvirt, so the other facts in such an
  // entry may be outdated and are ignored.
  node.facts.no_quorum = body.facts.no_quorum;
  if (body.facts.no_quorum) return std::nullopt;
  if (node.facts.problem != body.facts.problem && !body.facts.problem.empty()) {
    record(state, EventKind::alarm, entry.sender, std::nullopt,
           notice::node_cannot_run_vms(node_name(state, entry.sender), body.facts.problem));
  }
  const bool was_usable = node.facts.problem.empty();
  node.facts.problem = body.facts.problem;
  if (was_usable != node.facts.problem.empty()) note_libvirt_change(state, entry.sender);
  if (!body.complete) return std::nullopt;
  // The host, its daemon or its libvirt has restarted.
  if (node.facts.problem.empty() && (!was_usable || !member.inventory_done)) {
    retry_drains(state, entry.sender);
  }
  member.inventory_done = true;
  store_facts(state, entry.sender, body.facts);
  return std::nullopt;
}

}  // namespace clusterd
