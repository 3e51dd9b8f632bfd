#include "clusterd/engine/data/restore/restore_records.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/vm/devices/known_disks.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/readiness/apply_readiness.h"
#include "clusterd/engine/vm/readiness/use_records.h"
#include "clusterd/engine/vm/volumes/missing_records.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/snapshots.h"

namespace clusterd {
namespace {

constexpr Duration kFirstMergeRetry{5000};
constexpr Duration kLastMergeRetry{300000};

void erase_obsolete_restores(ClusterState& state) {
  for (const auto& [id, vm] : state.vms.in(VmSet::restoring)) {
    const bool writing = vm.operation && (vm.operation->kind == VmOpKind::restore ||
                                          vm.operation->kind == VmOpKind::restore_finish);
    const bool waiting = vm.disks.restore->waiting && !vm.disks.restore->overlay_node;
    if (waiting || writing || !partial_disks_of(state, vm).empty()) continue;
    state.vms.at(id).disks.restore.reset();
  }
}

// Call this only with proof that the current job has written nothing.
void unmark_disks(ClusterState& state, VmRestore& restore) {
  for (const std::string& disk : std::exchange(restore.marked, {})) state.partial_disks.erase(disk);
}

void record_restore_result(ClusterState& state, const VmId& id, EventKind kind,
                           std::optional<NodeId> node, Notice result) {
  const bool succeeded = kind == EventKind::restore_completed;
  const VmRestore& restore = *state.vms.at(id).disks.restore;
  std::vector<Notice> notices{result};
  for (const auto& [target, size] : restore.larger_disks) {
    if (succeeded) notices.push_back(notice::restore_disk_larger(target, Bytes{size}));
  }
  report_result(state, {restore.task}, succeeded ? TaskOutcome::succeeded : TaskOutcome::failed,
                std::move(notices));
  record(state, kind, node, id, std::move(result));
}

// A restore of fewer disks may have omitted the damaged one.
void forget_repaired_damage(ClusterState& state, const RestoreOrder& order) {
  const auto repository = state.backups.repositories.find(order.repository);
  if (repository == state.backups.repositories.end()) return;
  std::optional<FoundDamage>& damage = repository->second.damage;
  if (damage && damage->point == order.point && order.disks.size() >= damage->disks) damage.reset();
}

}  // namespace

void record_damage(ClusterState& state, const std::string& repository, const std::string& point,
                   std::size_t disks) {
  const auto found = state.backups.repositories.find(repository);
  if (found == state.backups.repositories.end()) return;
  const FoundDamage before = found->second.damage.value_or(FoundDamage{point});
  found->second.damage = FoundDamage{before.point == point ? point : "",
                                     std::max(before.disks, static_cast<std::uint32_t>(disks))};
}

void record_larger_disks(ClusterState& state, const VmId& id, NodeId node,
                         const LargerDisks& disks) {
  for (const auto& [target, size] : disks) {
    VmRestore& restore = *state.vms.at(id).disks.restore;
    if (!restore.order.disks.contains(target)) continue;
    restore.larger_disks[target] = size;
    record(state, EventKind::backup, node, id, notice::restore_disk_larger(target, Bytes{size}));
  }
}

void forget_partial_disks(ClusterState& state, const std::set<std::string>& disks) {
  std::erase_if(state.partial_disks, [&](const std::string& partial) {
    return std::ranges::any_of(
        disks, [&](const std::string& disk) { return is_same_disk(disk, partial); });
  });
  erase_obsolete_restores(state);
}

void complete_restore(ClusterState& state, const VmId& id, NodeId node) {
  VmState& vm = state.vms.at(id);
  VmRestore& restore = *vm.disks.restore;
  const bool reverts = restore.order.is_revert();
  const auto& completed = reverts ? notice::revert_completed : notice::restore_completed;
  record_restore_result(state, id, EventKind::restore_completed, node,
                        completed(vm.name, restore.order.point));
  restore.overlay_node.reset();
  restore.failure.reset();
  DiskIdsBySource ids;
  for (const auto& [target, disk] : restore.order.disks) ids[disk.source] = disk.id;
  if (!reverts) adopt_disk_ids(vm, ids);
  record_volumes_of(state, id);
  forget_repaired_damage(state, restore.order);
  // The earlier failures, such as a missing disk, must not delay the next start.
  vm.failures = FailureRecord{};
  vm.guest_off = false;
  // Another node may have an outdated disk of the same name on other storage (R33).
  if (!active_on(vm) && !reverts) adopt_storage(state, id, node);
  if (!reverts) accept_restored_records(state, vm, destinations_of(restore.order));
  forget_partial_disks(state, destinations_of(restore.order));
  demand_durable(state);
}

void fail_restore(ClusterState& state, const VmId& id, const Notice& reason, bool untouched) {
  VmState& vm = state.vms.at(id);
  VmRestore& restore = *vm.disks.restore;
  restore.failure = reason;
  restore.starts_vm = false;
  restore.waiting = restore.overlay_node.has_value();
  if (restore.waiting) {
    const Duration delay = backoff(kFirstMergeRetry, kLastMergeRetry, ++restore.attempts);
    restore.next_try = state.time + delay;
    record_restore_result(state, id, EventKind::restore_failed, std::nullopt,
                          notice::restore_merge_failed(vm.name, reason, delay));
    return;
  }
  if (untouched) unmark_disks(state, restore);
  record_volumes_of(state, id);
  const bool is_whole = partial_disks_of(state, vm).empty();
  const auto& failed = restore.order.is_revert()
                           ? (is_whole ? notice::revert_failed : notice::revert_failed_partly)
                           : (is_whole ? notice::restore_failed : notice::restore_failed_partly);
  record_restore_result(state, id, EventKind::restore_failed, std::nullopt,
                        failed(vm.name, reason));
  erase_obsolete_restores(state);
  demand_durable(state);
}

void abandon_merge(ClusterState& state, const VmId& id, const Notice& reason) {
  VmState& vm = state.vms.at(id);
  VmRestore& restore = *vm.disks.restore;
  restore.overlay_node.reset();
  restore.boot.reset();
  restore.waiting = restore.starts_vm = restore.found_guest = false;
  restore.failure = reason;
  record_restore_result(state, id, EventKind::restore_failed, std::nullopt,
                        notice::restore_abandoned(vm.name, reason));
  erase_obsolete_restores(state);
  demand_durable(state);
}

void note_replaced_disks(ClusterState& state, const VmId& id,
                         const std::set<std::string>* written) {
  if (overlay_blocker(state, id)) abandon_merge(state, id, notice::restore_disks_replaced());
  const auto vm = state.vms.find(id);
  const DomainFacts* domain = vm == state.vms.end() ? nullptr : effective_domain(state, vm->second);
  if (domain == nullptr) return;
  vm->second.definition.missed.clear();
  ++vm->second.disks.lineage;
  accept_use_records(state, vm->second);
  forget_partial_disks(state, written != nullptr ? *written : exclusive_disks(domain->devices));
}

void note_surviving_guest(ClusterState& state, const VmId& id) {
  VmState& vm = state.vms.at(id);
  if (!vm.disks.restore) return;
  VmRestore& restore = *vm.disks.restore;
  if (!restore.found_guest || restore.marked.empty()) return;
  unmark_disks(state, restore);
  record_restore_result(state, id, EventKind::backup, std::nullopt,
                        notice::restore_guest_survived(vm.name, restore.failure));
  erase_obsolete_restores(state);
}

}  // namespace clusterd
