#include "clusterd/engine/vm/readiness/former_storage.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/disk_aliases.h"

namespace clusterd {
namespace {

void drop_oldest_storage(FormerStorages& former) {
  std::size_t size = encoded_size(former);
  if (size <= kFormerStorageLimit) return;
  std::vector<std::pair<ClusterTime, Digest>> by_age;
  for (const auto& [disk, kept] : former) by_age.emplace_back(kept.since, disk);
  std::ranges::sort(by_age);
  for (auto oldest = by_age.begin(); size > kFormerStorageLimit; ++oldest) {
    size -= encoded_size(oldest->second) + encoded_size(former.at(oldest->second));
    former.erase(oldest->second);
  }
}

bool is_in_received_plan(const ClusterState& state, const VmState& vm) {
  return std::ranges::any_of(state.config.recovery_plans, [&](const auto& plan) {
    return plan.second.received && plan.second.vms.contains(vm.name);
  });
}

// Returns what the cluster knows about the storage of the VM's writable disks.
FormerStorages storage_of(const ClusterState& state, const VmState& vm) {
  FormerStorages disks;
  const std::optional<NodeId> recorder = reference_node(vm);
  if (!recorder) return disks;
  const VmReadiness& known = vm.readiness;
  for (const auto& [key, need] : needs_of(state, vm)) {
    if (!needs_same_storage(need)) continue;
    const Digest disk = digest_of(need.name);
    FormerStorage& kept = disks[disk] = {*recorder, std::nullopt, known.accepted, {}, state.time};
    const auto recorded = known.storage.disks.find(disk);
    if (recorded != known.storage.disks.end()) kept.identity = recorded->second;
    for (const auto& [node, problems] : known.unready) {
      if (has_different_storage(vm, node, key)) kept.barred.insert(node);
    }
  }
  return disks;
}

// Returns the storage that is recorded for a <shareable/> disk of `vm` in another VM, or nullopt if
// there is none. A running VM is preferred, because its reference is current.
std::optional<FormerStorage> storage_of_sharer(const ClusterState& state, const VmState& vm,
                                               Digest disk) {
  std::optional<FormerStorage> found;
  for (const auto& [id, other] : state.vms) {
    const VmReadiness& known = other.readiness;
    if (other.name == vm.name) continue;
    if (!known.storage.disks.contains(disk) && known.unready.empty()) continue;
    const auto shared = storage_of(state, other).extract(disk);
    if (shared && (!found || active_on(other))) found = shared.mapped();
  }
  return found;
}

// Makes `identity`, which `recorder` has found, the VM's reference for the disk with the need
// `key`.
void take_identity(ClusterState& state, const VmId& id, Digest key, NodeId recorder, Digest disk,
                   const StorageIdentity& identity) {
  VmReadiness& known = state.vms.at(id).readiness;
  const auto before = known.storage.disks.find(disk);
  const bool replaces = before != known.storage.disks.end();
  if (replaces && compare_storage(before->second, identity) != CheckCause::different_storage)
    return;
  if (known.storage.recorder.node == NodeId{}) known.storage.recorder.node = recorder;
  known.storage.disks[disk] = identity;
  known.ready.clear();
  ++known.version;
  for (const auto& [node, unused] : state.nodes) {
    if (!replaces || node == recorder) continue;
    known.unready.insert_or_assign(node, {{key, CheckCause::different_storage}});
  }
}

}  // namespace

void keep_former_storage(ClusterState& state, const std::set<VmId>& deleted) {
  if (deleted.empty()) return;
  for (const VmId& id : deleted) {
    for (auto& [disk, kept] : storage_of(state, std::as_const(state).vms.at(id))) {
      state.former_storage[disk] = std::move(kept);
    }
  }
  drop_oldest_storage(state.former_storage);
}

void inherit_former_storage(ClusterState& state, VmState& vm, const Needs& needs) {
  const std::set<Digest> shareable = shareable_needs(state, vm);
  if (state.former_storage.empty() && shareable.empty()) return;
  VmReadiness& known = vm.readiness;
  for (const auto& [key, need] : needs) {
    if (!needs_same_storage(need)) continue;
    const Digest disk = digest_of(need.name);
    std::optional<FormerStorage> inherited;
    if (shareable.contains(key) && !known.storage.disks.contains(disk)) {
      inherited = storage_of_sharer(state, vm, disk);
    }
    const auto former = state.former_storage.extract(disk);
    if (former && !inherited) inherited = former.mapped();
    // A new replica is written in full, and its storage then becomes the reference.
    if (!inherited || is_in_received_plan(state, vm)) continue;
    const FormerStorage& kept = *inherited;
    if (known.storage.recorder.node == NodeId{}) {
      known.storage.recorder.node = kept.recorder;
      known.accepted = kept.accepted;
    }
    // A running guest may be writing to the disk already, so its node records what it has now.
    if (kept.identity && !active_on(vm)) known.storage.disks.try_emplace(disk, *kept.identity);
    // A start waits only briefly for the checks, so these nodes must be barred from the beginning.
    for (const NodeId node : kept.barred) {
      if (!state.nodes.contains(node) || has_different_storage(vm, node, key)) continue;
      NeedProblems found = known.unready.get(node);
      if (found.size() < kMaxNeedProblems) found.push_back({key, CheckCause::different_storage});
      known.unready.insert_or_assign(node, std::move(found));
    }
  }
}

void share_storage(ClusterState& state, const VmId& id) {
  const VmState& source = std::as_const(state).vms.at(id);
  const StorageReference reference = source.readiness.storage;
  const Needs needs = needs_of(state, source);
  for (const Digest key : shareable_needs(state, source)) {
    const auto recorded = reference.disks.find(digest_of(needs.at(key).name));
    if (recorded == reference.disks.end()) continue;
    for (const auto& [other_id, other] : state.vms) {
      if (other_id == id) continue;
      for (const Digest other_key : shareable_needs(state, other)) {
        if (needs_of(state, other).at(other_key).name != needs.at(key).name) continue;
        take_identity(state, other_id, other_key, reference.recorder.node, recorded->first,
                      recorded->second);
      }
    }
  }
}

}  // namespace clusterd
