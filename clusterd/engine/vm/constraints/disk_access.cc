#include "clusterd/engine/vm/constraints/disk_access.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

bool has_current_disks(const ClusterState& state, const VmState& vm, NodeId node) {
  if (disk_readiness(state, vm, node) == Readiness::ready) return true;
  // The reference node cannot prove anything by comparing its storage with itself. It must still
  // have checked since its boot, because it may have booted without the shared storage.
  return reference_node(vm).value_or(node) == node && !is_check_pending(vm, node);
}

}  // namespace

std::optional<Exclusion> disk_access_exclusion(const ClusterState& state, const VmState& vm,
                                               NodeId node, DiskAccess access, Detail detail) {
  if (!state.nodes.at(node).storages.empty()) {
    if (auto lost = storage_exclusion(state, *resolved(state, vm), node, detail)) return lost;
  }
  if (access == DiskAccess::own) {
    if (auto unusable = mirror_exclusion(state, vm, node)) return unusable;
  } else if (auto closed = vm_storage().closed_on(state, vm, node)) {
    return Exclusion{node, ExclusionKind::not_ready, std::move(closed)};
  }
  const bool needs_proof = access == DiskAccess::copy && !has_current_disks(state, vm, node);
  const Readiness tolerated = needs_proof ? Readiness::ready : Readiness::failed;
  return readiness_exclusion(state, vm, node, tolerated, detail);
}

Readiness disk_readiness(const ClusterState& state, const VmState& vm, NodeId node) {
  if (readiness_on(vm, node) == Readiness::ready) return Readiness::ready;
  Needs disks = needs_of(state, vm);
  std::erase_if(disks, [](const auto& need) { return !needs_same_storage(need.second); });
  if (disks.empty()) return Readiness::ready;
  const auto problems = vm.readiness.unready.find(node);
  if (problems == vm.readiness.unready.end()) return Readiness::unknown;
  for (const NeedProblem& problem : problems->second) {
    if (disks.contains(problem.need)) return readiness_of(problem.cause);
  }
  // A full list may omit a problem of a disk.
  return problems->second.size() < kMaxNeedProblems ? Readiness::ready : Readiness::unknown;
}

std::optional<Notice> disk_copy_blocker(const ClusterState& state, const VmState& vm) {
  std::vector<Notice> reasons;
  for (const auto& [node, member] : state.view.members) {
    if (member.phase != MemberPhase::synced) continue;
    const auto excluded = disk_access_exclusion(state, vm, node, DiskAccess::copy, Detail::full);
    if (!excluded) return std::nullopt;
    reasons.push_back(notice::node_not_ready(node_name(state, node), describe(*excluded)));
  }
  return notice::disks_out_of_reach(vm.name, reasons);
}

}  // namespace clusterd
