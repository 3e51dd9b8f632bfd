#include "clusterd/engine/vm/readiness/former_storage.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/queries.h"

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

}  // namespace

void keep_former_storage(ClusterState& state, const std::set<VmId>& deleted) {
  if (deleted.empty()) return;
  for (const VmId& id : deleted) {
    const VmState& vm = std::as_const(state).vms.at(id);
    const std::optional<NodeId> recorder = reference_node(vm);
    if (!recorder) continue;
    const VmReadiness& known = vm.readiness;
    for (const auto& [key, need] : needs_of(state, vm)) {
      if (!needs_same_storage(need)) continue;
      const Digest disk = digest_of(need.name);
      FormerStorage kept{*recorder, std::nullopt, known.accepted, {}, state.time};
      const auto recorded = known.storage.disks.find(disk);
      if (recorded != known.storage.disks.end()) kept.identity = recorded->second;
      for (const auto& [node, problems] : known.unready) {
        if (has_different_storage(vm, node, key)) kept.barred.insert(node);
      }
      state.former_storage[disk] = std::move(kept);
    }
  }
  drop_oldest_storage(state.former_storage);
}

void inherit_former_storage(ClusterState& state, VmState& vm, const Needs& needs) {
  if (state.former_storage.empty()) return;
  VmReadiness& known = vm.readiness;
  for (const auto& [key, need] : needs) {
    if (!needs_same_storage(need)) continue;
    const auto former = state.former_storage.extract(digest_of(need.name));
    // A new replica is written in full, and its storage then becomes the reference.
    if (!former || is_in_received_plan(state, vm)) continue;
    const FormerStorage& kept = former.mapped();
    if (known.storage.recorder.node == NodeId{}) {
      known.storage.recorder.node = kept.recorder;
      known.accepted = kept.accepted;
    }
    // A running guest may be writing to the disk already, so its node records what it has now.
    if (kept.identity && !active_on(vm)) {
      known.storage.disks.try_emplace(former.key(), *kept.identity);
    }
    // A start waits only briefly for the checks, so these nodes must be barred from the beginning.
    for (const NodeId node : kept.barred) {
      if (!state.nodes.contains(node) || has_different_storage(vm, node, key)) continue;
      NeedProblems& found = known.unready[node];
      if (found.size() < kMaxNeedProblems) found.push_back({key, CheckCause::different_storage});
    }
  }
}

}  // namespace clusterd
