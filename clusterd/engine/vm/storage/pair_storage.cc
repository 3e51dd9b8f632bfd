// The disk of a fault-tolerant VM as a kind of VmStorage. Every node can start the VM from the
// declared file, but only a synchronized secondary can continue the running guest (F1, F4).
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/storage/kinds.h"
#include "clusterd/notices/fault_tolerance.h"

namespace clusterd {
namespace {

class PairStorage final : public VmStorage {
 public:
  bool limits_nodes(const ClusterState&, const VmState& vm) const override {
    return is_replicable(vm);
  }
  std::optional<Notice> unusable_on(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }
  std::optional<Notice> unshared_with(const ClusterState&, const VmState& vm,
                                      NodeId target) const override {
    const Secondary* secondary = synchronized_secondary(vm);
    if (!is_replicable(vm) || (secondary && secondary->host.node == target)) return std::nullopt;
    return notice::excluded_without_secondary();
  }
  std::optional<Notice> doubt_on(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }

  std::optional<Notice> closed_on(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }
  // A secondary that takes over replaces the declared file, so no start may open that meanwhile.
  std::optional<Notice> held_elsewhere(const ClusterState& state, const VmState& vm, NodeId,
                                       VmRun run) const override {
    if (!vm.fault_tolerance || run == VmRun::current) return std::nullopt;
    if (const Secondary* secondary = secondary_of(vm)) {
      return notice::secondary_exists(vm.name, node_name(state, secondary->host.node));
    }
    // A void one still locks the seed disk, which an ordinary run opens for writing.
    const auto& removal = vm.stale_target;
    const bool has_lock = removal && removal->id < vm.fault_tolerance->voided &&
                          is_reporting(state, removal->executor) && !removal->unknown;
    if (!has_lock || vm.fault_tolerance->declared) return std::nullopt;
    return notice::secondary_exists(vm.name, node_name(state, removal->executor.node));
  }
  std::optional<NodeId> keeping_node(const ClusterState&, const VmState&) const override {
    return std::nullopt;
  }
  void claim(ClusterState&, const VmState&, NodeId) const override {}
  StorageProgress progress(const ClusterState&, const VmState&, NodeId) const override {
    return {};
  }
  Duration timeout(const ClusterState&, const VmState&) const override { return Duration(0); }

  std::optional<Notice> migration_failure(const ClusterState& state, const VmState& vm,
                                          NodeId target) const override {
    if (!unshared_with(state, vm, target)) return std::nullopt;
    return notice::secondary_voided(vm.name, node_name(state, target), vm.fault_tolerance->problem);
  }
  bool may_resume_on(const ClusterState&, const VmState& vm, NodeId node) const override {
    const Secondary* secondary = secondary_of(vm);
    return !is_replicable(vm) || (secondary != nullptr && secondary->host.node == node);
  }
  // A primary whose secondary has failed is disconnected only in a committed view (F2).
  std::optional<Notice> held_io(const ClusterState& state, const VmState& vm,
                                NodeId) const override {
    if (!is_replicable(vm) || !vm.fault_tolerance->run->paired) return std::nullopt;
    const auto blocker = view_blocker(state);
    return blocker ? std::optional(notice::unprotected_may_stall(*blocker)) : std::nullopt;
  }
  std::optional<Notice> pending_growth(const ClusterState&, const std::string&,
                                       NodeId) const override {
    return std::nullopt;
  }

  Redundancy redundancy(const ClusterState&, const VmState&) const override {
    return Redundancy::full;
  }
  // Only the scheduler knows whether a node can take a secondary (awaits_secondary).
  bool is_gaining_a_node(const ClusterState&, const VmState&) const override { return false; }
  RemainingStorage remaining_on(const ClusterState& state,
                                std::optional<NodeId> only) const override {
    RemainingStorage remaining;
    for (const auto& [id, vm] : state.vms.in(VmSet::fault_tolerant)) {
      const Secondary* secondary = secondary_of(vm);
      if (secondary == nullptr && !vm.stale_target) continue;
      const NodeBoot& host = secondary ? secondary->host : vm.stale_target->executor;
      if (only.value_or(host.node) != host.node || !is_reporting(state, host)) continue;
      remaining.stopping.push_back(vm.name);
    }
    return remaining;
  }
  std::optional<std::string> only_copy_on(const ClusterState&, NodeId) const override {
    return std::nullopt;
  }
  std::optional<Notice> loss(const ClusterState&, const VmState&,
                             const FlatSet<NodeId>&) const override {
    return std::nullopt;
  }
  void assume_healthy(ClusterState&) const override {}
};

}  // namespace

const VmStorage& pair_storage() {
  static const PairStorage storage{};
  return storage;
}

}  // namespace clusterd
