// Mirrors as a kind of VmStorage.
#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/assumed_mirrors.h"
#include "clusterd/engine/vm/mirrors/mirror_status.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/engine/vm/storage/kinds.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/mirror_config.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

// How long a start, a migration or a restore waits for the primary role.
constexpr Duration kPromotionTimeout{60000};

// Returns the node whose copy is the likelier to be right. A verification does not show that, but a
// guest has worked with its own, and only an unproven volume can have been rolled back.
NodeId trusted_copy(const Mirror& mirror, const VmState& vm) {
  if (const std::optional<NodeBoot> host = active_on(vm)) return host->node;
  for (const auto& [node, copy] : mirror.copies) {
    if (!copy.is_unproven && mirror.copies.at(peer_of(mirror, node)).is_unproven) return node;
  }
  return vm.last_host ? vm.last_host->node : mirror.primary;
}

class MirrorStorage final : public VmStorage {
 public:
  bool limits_nodes(const ClusterState& state, const VmState& vm) const override {
    return !state.config.mirrors.empty() && !mirrors_of(state, vm).empty();
  }
  std::optional<Notice> unusable_on(const ClusterState& state, const VmState& vm,
                                    NodeId node) const override {
    return mirror_blocker(state, vm, node);
  }
  std::optional<Notice> unshared_with(const ClusterState& state, const VmState& vm,
                                      NodeId target) const override {
    return mirror_migration_blocker(state, vm, target);
  }
  std::optional<Notice> doubt_on(const ClusterState& state, const VmState& vm,
                                 NodeId node) const override {
    for (const std::string& name : mirrors_of(state, vm)) {
      const Mirror* mirror = find_mirror(state, name);
      if (mirror == nullptr || node == trusted_copy(*mirror, vm)) continue;
      if (differing_bytes(state, *mirror) != 0) return notice::excluded_copy_differs(name);
      if (mirror->needs_comparison) return notice::excluded_copy_uncompared(name);
    }
    return std::nullopt;
  }

  std::optional<Notice> closed_on(const ClusterState& state, const VmState& vm,
                                  NodeId node) const override {
    return mirror_access_blocker(state, vm, node);
  }
  // The primary role follows the holders of the VM (M5), so no node keeps it or has to claim it.
  std::optional<Notice> held_elsewhere(const ClusterState&, const VmState&, NodeId,
                                       VmRun) const override {
    return std::nullopt;
  }
  std::optional<NodeId> keeping_node(const ClusterState&, const VmState&) const override {
    return std::nullopt;
  }
  void claim(ClusterState&, const VmState&, NodeId) const override {}
  StorageProgress progress(const ClusterState& state, const VmState& vm,
                           NodeId node) const override {
    auto pending = closed_on(state, vm, node);
    if (!pending) pending = held_io(state, vm, node);
    if (!pending) return {};
    return {.pending = std::move(pending), .limit = kPromotionTimeout};
  }
  Duration timeout(const ClusterState& state, const VmState& vm) const override {
    return limits_nodes(state, vm) ? kPromotionTimeout : Duration(0);
  }

  std::optional<Notice> migration_failure(const ClusterState& state, const VmState& vm,
                                          NodeId target) const override {
    return unshared_with(state, vm, target);
  }
  bool may_resume_on(const ClusterState& state, const VmState& vm, NodeId node) const override {
    return is_primary_of_all(state, vm, node);
  }
  std::optional<Notice> held_io(const ClusterState& state, const VmState& vm,
                                NodeId node) const override {
    if (!has_held_writes(state, vm, node)) return std::nullopt;
    return notice::mirror_writes_held(node_name(state, node));
  }
  std::optional<Notice> pending_growth(const ClusterState& state, const std::string& source,
                                       NodeId node) const override {
    const std::string* name = mirror_at(state.config, source);
    const Mirror* mirror = name == nullptr ? nullptr : find_mirror(state, *name);
    if (mirror == nullptr) return std::nullopt;
    const CopyObservation* observed = last_observation(state, *mirror, node);
    const std::uint64_t declared = state.config.mirrors.at(*name).size.value_or(0);
    if (observed != nullptr && observed->facts.size >= declared) return std::nullopt;
    return notice::live_mirror_growing(*name);
  }

  Redundancy redundancy(const ClusterState& state, const VmState& vm) const override {
    const MirrorCondition worst = worst_mirror_condition(state, vm);
    if (has_two_copies(worst)) return Redundancy::full;
    return worst == MirrorCondition::resyncing ? Redundancy::resyncing : Redundancy::one_copy;
  }
  bool is_gaining_a_node(const ClusterState& state, const VmState& vm) const override {
    return std::ranges::any_of(mirrors_of(state, vm), [&](const std::string& name) {
      const Mirror* mirror = find_mirror(state, name);
      return mirror != nullptr && std::ranges::any_of(mirror->copies, [&](const auto& copy) {
               if (awaits_verification(state, *mirror, copy.first) &&
                   !is_in_use_on(state, *mirror, copy.first)) {
                 return true;
               }
               const CopyObservation* seen = last_observation(state, *mirror, copy.first);
               return copy.second.state == CopyState::stale && seen != nullptr &&
                      seen->facts.is_connected() && seen->facts.disk != MirrorDisk::diskless;
             });
    });
  }
  // After a failure of its own disk, a guest runs on the copy of another node.
  RemainingStorage remaining_on(const ClusterState& state,
                                std::optional<NodeId> only) const override {
    RemainingStorage remaining;
    if (!only) return remaining;
    for (const auto& [name, mirror] : state.mirrors) {
      const VmState* vm = vm_of(state, mirror);
      if (vm == nullptr || !is_current(mirror, *only)) continue;
      const auto host = active_on(*vm);
      if (!host || host->node == *only || is_usable(state, mirror, host->node)) continue;
      remaining.needed.push_back(
          notice::drain_mirror_needed(vm->name, name, node_name(state, *only)));
    }
    return remaining;
  }
  std::optional<std::string> only_copy_on(const ClusterState& state, NodeId node) const override {
    for (const auto& [name, mirror] : state.mirrors) {
      if (vm_of(state, mirror) == nullptr || !is_current(mirror, node)) continue;
      if (!is_usable(state, mirror, peer_of(mirror, node))) return name;
    }
    return std::nullopt;
  }
  std::optional<Notice> loss(const ClusterState& state, const VmState& vm,
                             const FlatSet<NodeId>& gone) const override {
    for (const std::string& name : mirrors_of(state, vm)) {
      const Mirror* mirror = find_mirror(state, name);
      if (mirror == nullptr || mirror->phase == MirrorPhase::undecided) continue;
      const bool is_lost = std::ranges::all_of(mirror->copies, [&](const auto& copy) {
        return !is_current(*mirror, copy.first) || gone.contains(copy.first) ||
               last_observation(state, *mirror, copy.first) == nullptr;
      });
      if (is_lost) return notice::forecast_mirror_lost(name);
    }
    return std::nullopt;
  }
  void assume_healthy(ClusterState& copy) const override { assume_healthy_mirrors(copy); }
};

}  // namespace

const VmStorage& mirror_storage() {
  static const MirrorStorage storage{};
  return storage;
}

}  // namespace clusterd
