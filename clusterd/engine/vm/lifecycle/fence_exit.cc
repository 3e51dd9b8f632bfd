#include "clusterd/engine/vm/lifecycle/fence_exit.h"

#include <algorithm>
#include <tuple>
#include <utility>
#include <vector>

#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/cluster/fencing/stuck_start.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/disks/storage_health.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

// ---- Whether another node would do better ----

// Returns whether the VM fits on the node, if necessary in place of its preemptible VMs.
bool would_have_room(const ClusterState& state, const Relations& relations, const VmId& id,
                     NodeId target, NodeCapacity capacity) {
  if (!is_preemptible(state, relations, id)) {
    for (const auto& [other, vm] : state.vms.on(target)) {
      if (is_preemptible(state, relations, other)) capacity.give_back(vm.size);
    }
  }
  capacity.give_back(secondary_usage(state.vms.at(id), target));
  Demand demand;
  demand.add(state.vms.at(id).size);
  return !room_exclusion(target, capacity, demand, Detail::omit, mode_of(state, relations, id));
}

// Returns whether the VM would start on `target` after the death of `from`. `room` may include
// other VMs of `from`.
bool would_start_on(const ClusterState& state, const VmId& id, NodeId from, NodeId target,
                    const Capacity& room, ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  if (target == from || !should_run(vm)) return false;
  // A recovery would try a node whose check has failed, but that hope justifies no fence.
  if (readiness_on(vm, target) >= Readiness::failed) return false;
  if (storage_health(state, id, target) == StorageHealth::hung) return false;
  const Relations relations(state.config);
  // A partner on the same node would be restarted too, and then no longer ties the VM.
  const auto is_restarted_too = [&](const VmId& partner) {
    const auto other = state.vms.find(partner);
    return partner != id && other != state.vms.end() &&
           may_be_active_on(state, other->second, from);
  };
  if (const auto excluded = check_constraints(state, id, target, now)) {
    const ExclusionKind kind = excluded->kind;
    const bool is_released = kind == ExclusionKind::affinity &&
                             std::ranges::any_of(relations.of(id).group, is_restarted_too);
    if (!is_released && kind != ExclusionKind::memory && kind != ExclusionKind::vcpus) return false;
  }
  return would_have_room(state, relations, id, target, room.of(target));
}

// Takes the VM's room on the first node where it would start. Returns false if there is none.
bool reserve_restart(const ClusterState& state, const VmId& id, NodeId from, Capacity& room,
                     ClusterTime now) {
  for (const auto& [target, member] : state.view.members()) {
    if (!would_start_on(state, id, from, target, room, now)) continue;
    room.reserve(state.vms.at(id).size, target);
    return true;
  }
  return false;
}

std::optional<Notice> only_copy_blocker(const ClusterState& state, NodeId id) {
  const auto mirror = vm_storage().only_copy_on(state, id);
  return mirror ? std::optional(notice::member_fence_only_copy(*mirror)) : std::nullopt;
}

// ---- A stuck start ----

// Returns another node on which a guest waits for its disks.
std::optional<NodeId> node_with_hung_guest(const ClusterState& state, NodeId besides) {
  for (const auto& [id, vm] : state.vms) {
    const auto host = active_on(vm);
    if (!host || host->node == besides || synced_member(state, host->node) == nullptr) continue;
    if (has_disk_problem(state, id, host->node)) return host->node;
  }
  return std::nullopt;
}

std::optional<Notice> stuck_start_futility(const ClusterState& state, NodeId id, ClusterTime now) {
  const Capacity room(state);
  bool has_target = false;
  for (const auto& [vm_id, vm] : state.vms.in(VmSet::busy)) {
    const auto& open = vm.operation;
    if (!open || open->executor.node != id || !is_stuck_start(state, *open)) continue;
    for (const auto& [target, member] : state.view.members()) {
      if (!would_start_on(state, vm_id, id, target, room, now)) continue;
      if (storage_health(state, vm_id, target) == StorageHealth::sound) return std::nullopt;
      has_target = true;
    }
  }
  if (!has_target) return notice::stuck_start_no_other_node();
  // Without heartbeats, only the guests of other nodes can reveal that the storage is at fault.
  const auto other = node_with_hung_guest(state, id);
  if (other) return notice::stuck_start_storage_hangs(node_name(state, *other));
  return std::nullopt;
}

std::optional<PendingFence> useful_stuck_start_fence(const ClusterState& state, NodeId id,
                                                     ClusterTime now) {
  auto fence = stuck_start_fence(state, id, now);
  if (fence && !fence->blocked_by) fence->blocked_by = stuck_start_futility(state, id, now);
  if (fence && !fence->blocked_by) fence->blocked_by = only_copy_blocker(state, id);
  return fence;
}

// ---- A lost storage ----

// The heartbeat alone may be at fault, so a fence needs this second sign. A paused guest has no I/O
// in flight, and is stopped without a fence unless that fails.
bool guest_hangs(const ClusterState& state, const VmId& id, NodeId node) {
  const VmState& vm = state.vms.at(id);
  const auto& open = vm.operation;
  if ((open && open->executor.node == node && open->unknown) || vm.stops_failed > 0) return true;
  const auto host = active_on(vm);
  if (host && host->node != node) return false;
  if (host && vm.holders.at(*host).state == DomainState::paused_io_error) return false;
  return is_qemu_hung(state, id) || has_disk_problem(state, id, node);
}

std::optional<Notice> storage_fence_futility(const ClusterState& state, NodeId id,
                                             const StorageLoss& loss, ClusterTime now) {
  const Capacity room(state);
  bool any_hangs = false;
  for (const auto& [vm_id, vm] : state.vms.on(id)) {
    if (!uses_storage(state, vm, loss.storage) || !guest_hangs(state, vm_id, id)) continue;
    any_hangs = true;
    for (const NodeId writer : loss.writers) {
      if (would_start_on(state, vm_id, id, writer, room, now)) return std::nullopt;
    }
  }
  return any_hangs ? notice::storage_loss_no_other_node() : notice::storage_loss_no_hung_guest();
}

bool may_guest_work(const ClusterState& state, const VmId& id, NodeId node) {
  return !guest_hangs(state, id, node) && !has_disk_problem(state, id, node);
}

// Returns whether the VM could migrate, and has not been tried yet.
bool awaits_first_migration(const ClusterState& state, const VmId& id, NodeId node,
                            ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  if (vm.migration.failed != 0 || running_node(state, id) != node || !should_run(vm)) return false;
  return !live_migration_blocker(state, id) &&
         std::ranges::any_of(state.view.members(), [&](const auto& member) {
           return member.first != node &&
                  !check_constraints(state, id, member.first, now, NodePurpose::required_migration);
         });
}

// A long migration must not prolong the outage of the VMs that have lost their storage.
ClusterTime unextended_deadline(const VmOperation& operation) {
  if (operation.kind != VmOpKind::migrate) return operation.deadline;
  return operation.migration->first_deadline.value_or(operation.deadline);
}

// Waits for the guests that are leaving, or whose slot the migrations of other nodes may occupy.
std::optional<Notice> evacuation_blocker(const ClusterState& state, NodeId id,
                                         const StorageLoss& loss, ClusterTime now) {
  const bool has_migrations = std::ranges::any_of(state.vms.in(VmSet::busy), [](const auto& vm) {
    const auto& open = vm.second.operation;
    return open && is_migration(open->kind) && !open->unknown;
  });
  for (const auto& [vm_id, vm] : state.vms.on(id)) {
    if (!may_guest_work(state, vm_id, id) || lost_storage(state, vm, id) != nullptr) continue;
    const auto& open = vm.operation;
    const bool leaves = open && (is_migration(open->kind) || open->kind == VmOpKind::stop);
    const bool is_queued = !open && has_migrations &&
                           now < loss.due + migration_period(state, vm) &&
                           awaits_first_migration(state, vm_id, id, now);
    if (is_queued || (leaves && now <= unextended_deadline(*open))) {
      return notice::storage_loss_evacuating(vm.name);
    }
  }
  return std::nullopt;
}

// The fence may restart a guest that works and cannot migrate, but must not end it. All VMs of the
// node then compete for the same room, in the order of their priorities.
std::optional<Notice> working_guest_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  std::vector<std::tuple<std::uint32_t, bool, VmId>> order;
  for (const auto& [vm_id, vm] : state.vms.on(id)) {
    const auto rules = resolved(state, vm);
    order.emplace_back(rules ? rules->priority : 0, !may_guest_work(state, vm_id, id), vm_id);
  }
  std::sort(order.rbegin(), order.rend());
  Capacity room(state);
  for (const auto& [priority, hangs, vm_id] : order) {
    if (reserve_restart(state, vm_id, id, room, now) || hangs) continue;
    return notice::storage_loss_working_guest(vm_name(state, vm_id));
  }
  const auto& undeclared = state.nodes.at(id).facts.undeclared;
  if (undeclared.empty()) return std::nullopt;
  return notice::storage_loss_working_guest(undeclared.begin()->second.name);
}

std::optional<Notice> storage_fence_blocker(const ClusterState& state, NodeId id,
                                            const StorageLoss& loss, ClusterTime now) {
  if (state.config.cluster.conditions.on_storage_loss != OnStorageLoss::fence) {
    return notice::storage_loss_policy();
  }
  if (auto futile = storage_fence_futility(state, id, loss, now)) return futile;
  if (auto copy = only_copy_blocker(state, id)) return copy;
  if (auto blocker = member_fence_blocker(state, id, now)) return blocker;
  if (auto leaving = evacuation_blocker(state, id, loss, now)) return leaving;
  return working_guest_blocker(state, id, now);
}

std::optional<PendingFence> storage_fence(const ClusterState& state, NodeId id, ClusterTime now) {
  std::optional<PendingFence> fence;
  if (synced_member(state, id) == nullptr) return fence;
  // After a fence that failed or was cancelled, the timeout begins again.
  const ClusterTime retry =
      state.nodes.at(id).settle_until + state.config.cluster.conditions.storage_loss_timeout;
  for (const StorageLoss& loss : storage_losses(state, id)) {
    PendingFence one{std::max(loss.due, retry), storage_fence_blocker(state, id, loss, now)};
    if (!one.blocked_by) return one;
    if (!fence) fence = std::move(one);
  }
  return fence;
}

// ---- Both ----

// Returns the cause of a fence that is due and not blocked, and requests the next step otherwise.
std::optional<FenceExitCause> due_fence_cause(StepContext& context) {
  if (!context.may_act() || !context.state().is_accepted() || context.stopping()) return {};
  const ClusterTime now = context.cluster_now();
  const auto is_due = [&](const std::optional<PendingFence>& fence) {
    if (!fence) return false;
    if (!fence->blocked_by && now >= fence->due) return true;
    const Duration recheck = fence->blocked_by ? kFenceExitMargin : Duration(0);
    context.wake_at(std::max(fence->due, now + recheck));
    return false;
  };
  const NodeId self = context.self().node;
  if (is_due(storage_fence(context.state(), self, now))) return FenceExitCause::lost_storage;
  if (is_due(useful_stuck_start_fence(context.state(), self, now))) {
    return FenceExitCause::stuck_start;
  }
  return std::nullopt;
}

Notice fence_exit_notice(FenceExitCause cause, Duration pause) {
  switch (cause) {
    case FenceExitCause::stuck_start:
      break;
    case FenceExitCause::lost_storage:
      return notice::exit_for_storage_loss(pause);
    case FenceExitCause::drill:
      return notice::exit_for_drill(pause);
  }
  return notice::exit_for_stuck_start(pause);
}

std::chrono::seconds seconds_until(ClusterTime due, ClusterTime now) {
  return std::chrono::ceil<std::chrono::seconds>(std::max(due - now, Duration(0)));
}

}  // namespace

void FenceExit::reconcile(StepContext& context) {
  if (context.synced()) {
    const NodeState& self = context.state().nodes.at(context.self().node);
    const auto& announced = self.announced_exit;
    if (announced && announced->incarnation == context.self().incarnation) {
      return context.emit(
          Exit{kExitForFence, fence_exit_notice(announced->cause, pause_for_fence(self))});
    }
  }
  const auto cause = due_fence_cause(context);
  if (!cause) return due_since_.reset();
  if (!due_since_) due_since_ = context.now();
  const Instant exit_at = *due_since_ + kFenceExitMargin;
  if (context.now() < exit_at) return context.wake_at(exit_at);
  context.propose(AnnounceFenceExit{*cause});
}

std::optional<Notice> describe_stuck_start_fence(const ClusterState& state, NodeId id,
                                                 ClusterTime now) {
  const auto fence = useful_stuck_start_fence(state, id, now);
  if (!fence) return std::nullopt;
  const std::string name = node_name(state, id);
  if (const auto& power = state.nodes.at(id).power; power && power->kind == PowerOpKind::fence) {
    return notice::fence_started(name, node_name(state, power->executor.node));
  }
  if (fence->blocked_by) return notice::stuck_start_fence_blocked(name, *fence->blocked_by);
  return notice::stuck_start_fence_due(name, seconds_until(fence->due, now));
}

std::optional<Notice> describe_storage_fence(const ClusterState& state, NodeId id,
                                             ClusterTime now) {
  const auto fence = storage_fence(state, id, now);
  if (!fence) return std::nullopt;
  const std::string name = node_name(state, id);
  if (fence->blocked_by) return notice::storage_loss_fence_blocked(name, *fence->blocked_by);
  return notice::storage_loss_fence_due(name, seconds_until(fence->due + kFenceExitMargin, now));
}

}  // namespace clusterd
