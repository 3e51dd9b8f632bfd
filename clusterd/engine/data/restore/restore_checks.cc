#include "clusterd/engine/data/restore/restore_checks.h"

#include <algorithm>
#include <tuple>
#include <vector>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/readiness/disk_aliases.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

std::optional<Notice> check_other_users(const ClusterState& state, const VmId& id,
                                        const RestoreOrder& order) {
  const Devices& devices = effective_domain(state, state.vms.at(id))->devices;
  std::set<std::string> written = destinations_of(order);
  if (const auto nvram = devices.find(std::string(kNvramKey)); nvram != devices.end()) {
    written.insert(nvram->second.writes);
  }
  for (const auto& [other_id, other] : state.vms) {
    for (const std::string& disk : written) {
      if (other_id == id || !uses_disk(state, other, disk)) continue;
      return notice::restore_disk_of_other_vm(disk, other.name);
    }
  }
  return alias_write_blocker(state, state.vms.at(id));
}

// Returns why the restore cannot begin on any node now.
std::optional<Notice> check_restore_ready(const ClusterState& state, const VmId& id) {
  const VmRestore* restore = find_restore(state, id);
  const auto found = state.vms.find(id);
  if (found == state.vms.end() || found->second.tombstone) return notice::unknown_vm(id.str());
  const VmState& vm = found->second;
  if (restore == nullptr || !restore->waiting) return notice::restore_not_requested(vm.name);
  if (auto blocker = start_blocker(state)) return blocker;
  // The other site may own the plan by now. These disks are then kept as they are (P3), and the
  // restore would be lost. A merge only stores what the guest has already seen.
  if (vm.restraints.plan == PlanGate::waiting && !restore->overlay_node) {
    return plan_blocker(state, id);
  }
  if (auto missing = missing_report(state, id, vm)) return missing;
  const bool settled = vm.holders.empty() || (vm.holders.size() == 1 && active_on(vm));
  if (!settled || vm.operation || vm.stale_target || is_migrating_out(vm)) {
    return notice::restore_guest_not_settled(vm.name);
  }
  if (auto problem = check_order(state, id, restore->order)) return problem;
  if (must_end_restore(vm)) return notice::restore_guest_not_settled(vm.name);
  return std::nullopt;
}

// A guest needs memory and vCPUs, but a restore does not. They are the last constraints checked.
bool lacks_only_room(const Exclusion& exclusion) {
  return exclusion.kind == ExclusionKind::memory || exclusion.kind == ExclusionKind::vcpus;
}

// These rules keep guests together or apart. They are checked just before the room.
bool is_rule_between_guests(const Exclusion& exclusion) {
  return exclusion.kind == ExclusionKind::anti_affinity ||
         exclusion.kind == ExclusionKind::affinity;
}

std::optional<Notice> check_restore_node(const ClusterState& state, const VmId& id,
                                         const NodeBoot& executor, ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  const Member* member = synced_member(state, executor.node);
  if (member == nullptr || member->boot != executor.boot || is_dead(state, executor)) {
    return notice::node_not_synced(node_name(state, executor.node));
  }
  for (const auto& [host, observed] : vm.holders) {
    if (host != executor) return notice::vm_may_run_elsewhere(vm.name, node_name(state, host.node));
  }
  if (auto blocker = vm_storage().held_elsewhere(state, vm, executor.node, VmRun::current)) {
    return blocker;
  }
  if (!vm.holders.empty()) return std::nullopt;
  // Only its check reveals that a newly declared disk belongs to another VM.
  if (is_check_pending(vm, executor.node)) return notice::need_not_checked();
  // A revert replaces no disk, so its node must have the current ones (R33).
  if (vm.disks.restore->order.is_revert()) {
    const auto excluded = hard_exclusion(state, vm, executor.node, NodePurpose::read);
    if (excluded) return describe(*excluded);
  }
  const auto violated = check_constraints(state, id, executor.node, now, NodePurpose::restore);
  if (!violated || lacks_only_room(*violated)) return std::nullopt;
  // No other node may have the overlays, and their merge starts no guest.
  const bool has_overlays = vm.disks.restore->overlay_node == executor.node;
  if (has_overlays && is_rule_between_guests(*violated)) return std::nullopt;
  return describe(*violated);
}

}  // namespace

std::optional<Notice> check_order_fits_vm(const ClusterState& state, const VmId& id,
                                          const RestoreOrder& order) {
  const VmState& vm = state.vms.at(id);
  if (vm.tombstone) return notice::unknown_vm(vm.name);
  if (auto ban = disk_job_ban(vm)) return ban;
  if (order.is_revert()) {
    if (auto problem = check_snapshot_ready(state, id, order.point)) return problem;
    if (order.instant || order.origin != id ||
        order.disks != reverted_disks(state, id, *find_snapshot(state, id, order.point))) {
      return notice::revert_disks_changed(vm.name);
    }
  } else if (!state.config.repositories.contains(order.repository)) {
    return notice::restore_repository_unknown(order.repository);
  }
  if (desired(vm) == DesiredState::unmanaged) return notice::restore_vm_unmanaged(vm.name);
  if (vm.restraints.plan >= PlanGate::closed) return plan_blocker(state, id);
  // The guest may be writing to these disks from a host outside the cluster.
  // After any hold, only an administrator may decide about the disks, and operators can revert.
  if (vm.hold && (follows_migration(vm.hold->cause) || order.is_revert())) {
    return notice::vm_held(vm.name, hold_reason(state, vm));
  }
  const bool overwrites =
      std::ranges::all_of(order.disks, [](const auto& disk) { return disk.second.overwrite; });
  if (active_on(vm) && !overwrites && !overlay_blocker(state, id)) {
    return notice::restore_needs_overwrite(vm.name);
  }
  return check_destinations(vm, *effective_domain(state, vm), order);
}

std::optional<Notice> check_destinations(const VmState& vm, const DomainFacts& domain,
                                         const RestoreOrder& order) {
  for (const auto& [target, destination] : order.disks) {
    const auto device = domain.devices.find(std::string(kDiskKey) + target);
    if (device == domain.devices.end() || device->second.writes != destination.source) {
      return notice::restore_disk_changed(vm.name, target, destination.source);
    }
  }
  return std::nullopt;
}

std::optional<Notice> check_order(const ClusterState& state, const VmId& id,
                                  const RestoreOrder& order) {
  if (auto problem = check_order_fits_vm(state, id, order)) return problem;
  return check_other_users(state, id, order);
}

bool must_end_restore(const VmState& vm) {
  return vm.restraints.plan == PlanGate::evicted || (vm.restraints.forced_off && active_on(vm));
}

std::optional<Notice> check_restore_intent(const ClusterState& state, const VmId& id,
                                           const NodeBoot& executor) {
  if (auto blocker = check_restore_ready(state, id)) return blocker;
  return check_restore_node(state, id, executor, state.time);
}

std::variant<NodeBoot, Notice> choose_restore_executor(const ClusterState& state, const VmId& id,
                                                       ClusterTime now) {
  if (auto blocker = check_restore_ready(state, id)) return std::move(*blocker);
  const VmState& vm = state.vms.at(id);
  const VmRestore& restore = *vm.disks.restore;
  const PlacementVm checked(state, vm);
  // The overlay of a block device exists only on its node. The guest of an instant restore must
  // boot there, so only that restore needs room more than a sound node. Smaller keys are better.
  const auto key = [&](NodeId node) {
    const bool ran_here = vm.last_host && vm.last_host->node == node;
    const bool is_full = check_constraints(state, id, node, now, NodePurpose::restore).has_value();
    const Fitness result = fitness(checked, {state, node, now}, NodePurpose::restore, Detail::omit);
    return std::tuple(restore.overlay_node != node,
                      state.backups.is_unusable(restore.order.repository, node),
                      restore.order.instant && is_full, result.fit == Fit::last_resort, is_full,
                      result.rank, !ran_here, capacity_of(state, node).memory_used);
  };
  std::optional<NodeBoot> best;
  std::vector<Notice> reasons;
  for (const auto& [node, member] : state.view.members()) {
    const NodeBoot host{node, member.boot};
    if (const auto reason = check_restore_node(state, id, host, now)) {
      reasons.push_back(notice::restore_node_excluded(node_name(state, node), *reason));
    } else if (!best || key(node) < key(best->node)) {
      best = host;
    }
  }
  if (!best) return notice::restore_has_no_node(reasons);
  return *best;
}

}  // namespace clusterd
