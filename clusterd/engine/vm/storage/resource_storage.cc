// OCF resources as a kind of VmStorage. Any node can start a resource, and the storage below it is
// redundant by itself.
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/resources/apply_resources.h"
#include "clusterd/engine/vm/resources/holders.h"
#include "clusterd/engine/vm/storage/kinds.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/resources.h"

namespace clusterd {
namespace {

class ResourceStorage final : public VmStorage {
 public:
  bool limits_nodes(const ClusterState&, const VmState&) const override { return false; }
  std::optional<Notice> unusable_on(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }
  // held_elsewhere() already blocks the migration of a VM with an exclusive resource.
  std::optional<Notice> unshared_with(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }
  std::optional<Notice> doubt_on(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }

  // A resource is open on the node that has claimed it as soon as progress() reports it ready.
  std::optional<Notice> closed_on(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }
  std::optional<Notice> held_elsewhere(const ClusterState& state, const VmState& vm, NodeId node,
                                       VmRun run) const override {
    if (run == VmRun::current) return resource_blocker(state, vm.definition.resources, node);
    if (state.config.resources.empty()) return std::nullopt;
    return resource_blocker(state, resources_of(state.config, *vm_declaration(state, vm)), node);
  }
  std::optional<NodeId> keeping_node(const ClusterState& state, const VmState& vm) const override {
    return node_keeping_resources(state, vm);
  }
  void claim(ClusterState& state, const VmState& vm, NodeId node) const override {
    claim_resources(state, vm, node);
  }
  StorageProgress progress(const ClusterState& state, const VmState& vm,
                           NodeId node) const override {
    const Activation activation = activation_of(state, vm, node);
    switch (activation.phase) {
      case Activation::Phase::pending:
        return {.pending = notice::resource_starting(activation.resource)};
      case Activation::Phase::failed:
        return {.failure = StorageProgress::Failure{activation.resource, activation.problem}};
      case Activation::Phase::done:
        break;
    }
    return {};
  }
  Duration timeout(const ClusterState& state, const VmState& vm) const override {
    Duration total{0};
    for (const std::string& name : vm.definition.resources) {
      const auto found = state.config.resources.find(name);
      if (found != state.config.resources.end()) total += found->second.start_timeout;
    }
    return total;
  }

  std::optional<Notice> migration_failure(const ClusterState& state, const VmState& vm,
                                          NodeId target) const override {
    const auto failure = progress(state, vm, target).failure;
    if (!failure) return std::nullopt;
    return notice::resource_not_started(failure->resource, node_name(state, target),
                                        failure->problem);
  }
  bool may_resume_on(const ClusterState&, const VmState&, NodeId) const override { return true; }
  std::optional<Notice> held_io(const ClusterState&, const VmState&, NodeId) const override {
    return std::nullopt;
  }
  std::optional<Notice> pending_growth(const ClusterState&, const std::string&,
                                       NodeId) const override {
    return std::nullopt;
  }

  Redundancy redundancy(const ClusterState&, const VmState&) const override {
    return Redundancy::full;
  }
  bool is_gaining_a_node(const ClusterState&, const VmState&) const override { return false; }
  RemainingStorage remaining_on(const ClusterState& state,
                                std::optional<NodeId> only) const override {
    RemainingStorage remaining;
    for (const auto& [id, member] : state.view.members()) {
      if ((only && id != *only) || !state.nodes.contains(id)) continue;
      for (const auto& [name, from] : resource_demand(state, id).unused) {
        const HeldResource& held = *held_resource(state, id, name);
        remaining.stopping.push_back(name);
        if (held.state != ResourceState::stop_failed) continue;
        remaining.failure = notice::resource_stop_failed(name, node_name(state, id), held.problem);
      }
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

const VmStorage& resource_storage() {
  static const ResourceStorage storage{};
  return storage;
}

}  // namespace clusterd
