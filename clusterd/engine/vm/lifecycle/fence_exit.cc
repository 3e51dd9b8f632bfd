#include "clusterd/engine/vm/lifecycle/fence_exit.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/cluster/fencing/stuck_start.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/disks/storage_health.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

// ---- Whether another node would do better ----

// Returns whether the VM would start on `target` after the death of `from`.
bool would_start_on(const ClusterState& state, const VmId& id, NodeId from, NodeId target,
                    ClusterTime now) {
  if (target == from || !should_run(state.vms.at(id))) return false;
  if (storage_health(state, id, target) == StorageHealth::hung) return false;
  const auto excluded = check_constraints(state, id, target, now);
  if (!excluded) return true;
  const Relations relations(state.config);
  if (excluded->kind == ExclusionKind::affinity) {
    // A partner on the same node would be restarted too, and then no longer ties the VM.
    return std::ranges::any_of(relations.of(id).group, [&](const VmId& partner) {
      const auto vm = state.vms.find(partner);
      return partner != id && vm != state.vms.end() && may_be_active_on(state, vm->second, from);
    });
  }
  const bool lacks_room =
      excluded->kind == ExclusionKind::memory || excluded->kind == ExclusionKind::vcpus;
  if (!lacks_room || is_preemptible(state, relations, id)) return false;
  NodeCapacity capacity = capacity_of(state, target);
  for (const auto& [other, vm] : state.vms.on(target)) {
    if (is_preemptible(state, relations, other)) capacity.give_back(vm.size);
  }
  Demand demand;
  demand.add(state.vms.at(id).size);
  return !room_exclusion(target, capacity, demand, Detail::omit, mode_of(state, relations, id));
}

bool would_start_elsewhere(const ClusterState& state, const VmId& id, NodeId from,
                           ClusterTime now) {
  return std::ranges::any_of(state.view.members, [&](const auto& member) {
    return would_start_on(state, id, from, member.first, now);
  });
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
  bool has_target = false;
  for (const auto& [vm_id, vm] : state.vms.in(VmSet::busy)) {
    const auto& open = vm.operation;
    if (!open || open->executor.node != id || !is_stuck_start(state, *open)) continue;
    for (const auto& [target, member] : state.view.members) {
      if (!would_start_on(state, vm_id, id, target, now)) continue;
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
  bool any_hangs = false;
  for (const auto& [vm_id, vm] : state.vms.on(id)) {
    if (!uses_storage(state, vm, loss.storage) || !guest_hangs(state, vm_id, id)) continue;
    any_hangs = true;
    for (const NodeId writer : loss.writers) {
      if (would_start_on(state, vm_id, id, writer, now)) return std::nullopt;
    }
  }
  return any_hangs ? notice::storage_loss_no_other_node() : notice::storage_loss_no_hung_guest();
}

// A guest that still works migrates first. If it cannot, the fence may restart it, but not end it.
std::optional<Notice> working_guest_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  for (const auto& [vm_id, vm] : state.vms.on(id)) {
    if (guest_hangs(state, vm_id, id) || has_disk_problem(state, vm_id, id)) continue;
    const auto& open = vm.operation;
    const bool leaves = open && (is_migration(open->kind) || open->kind == VmOpKind::stop);
    if (leaves && now <= open->deadline && lost_storage(state, vm, id) == nullptr) {
      return notice::storage_loss_evacuating(vm.name);
    }
    if (!would_start_elsewhere(state, vm_id, id, now)) {
      return notice::storage_loss_working_guest(vm.name);
    }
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

Notice fence_exit_notice(FenceExitCause cause) {
  switch (cause) {
    case FenceExitCause::stuck_start:
      break;
    case FenceExitCause::lost_storage:
      return notice::exit_for_storage_loss(kPauseForFence);
  }
  return notice::exit_for_stuck_start(kPauseForFence);
}

std::chrono::seconds seconds_until(ClusterTime due, ClusterTime now) {
  return std::chrono::ceil<std::chrono::seconds>(std::max(due - now, Duration(0)));
}

}  // namespace

void FenceExit::reconcile(StepContext& context) {
  if (context.synced()) {
    const auto& announced = context.state().nodes.at(context.self().node).announced_exit;
    if (announced && announced->incarnation == context.self().incarnation) {
      return context.emit(Exit{kExitForFence, fence_exit_notice(announced->cause)});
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
