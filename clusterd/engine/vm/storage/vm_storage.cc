#include "clusterd/engine/vm/storage/vm_storage.h"

#include <algorithm>
#include <array>
#include <utility>

#include "clusterd/engine/vm/storage/kinds.h"

namespace clusterd {
namespace {

class CombinedStorage final : public VmStorage {
 public:
  bool limits_nodes(const ClusterState& state, const VmState& vm) const override {
    return first(&VmStorage::limits_nodes, state, vm);
  }
  std::optional<Notice> unusable_on(const ClusterState& state, const VmState& vm,
                                    NodeId node) const override {
    return first(&VmStorage::unusable_on, state, vm, node);
  }
  std::optional<Notice> unshared_with(const ClusterState& state, const VmState& vm,
                                      NodeId target) const override {
    return first(&VmStorage::unshared_with, state, vm, target);
  }
  std::optional<Notice> doubt_on(const ClusterState& state, const VmState& vm,
                                 NodeId node) const override {
    return first(&VmStorage::doubt_on, state, vm, node);
  }

  std::optional<Notice> closed_on(const ClusterState& state, const VmState& vm,
                                  NodeId node) const override {
    return first(&VmStorage::closed_on, state, vm, node);
  }
  std::optional<Notice> held_elsewhere(const ClusterState& state, const VmState& vm, NodeId node,
                                       VmRun run) const override {
    return first(&VmStorage::held_elsewhere, state, vm, node, run);
  }
  std::optional<NodeId> keeping_node(const ClusterState& state, const VmState& vm) const override {
    return first(&VmStorage::keeping_node, state, vm);
  }
  void claim(ClusterState& state, const VmState& vm, NodeId node) const override {
    for (const VmStorage* kind : kinds_) kind->claim(state, vm, node);
  }
  StorageProgress progress(const ClusterState& state, const VmState& vm,
                           NodeId node) const override {
    StorageProgress all;
    for (const VmStorage* kind : kinds_) {
      StorageProgress one = kind->progress(state, vm, node);
      if (!all.failure) all.failure = std::move(one.failure);
      if (all.pending) continue;
      all.pending = std::move(one.pending);
      all.limit = one.limit;
    }
    return all;
  }
  Duration timeout(const ClusterState& state, const VmState& vm) const override {
    Duration total{0};
    for (const VmStorage* kind : kinds_) total += kind->timeout(state, vm);
    return total;
  }

  std::optional<Notice> migration_failure(const ClusterState& state, const VmState& vm,
                                          NodeId target) const override {
    return first(&VmStorage::migration_failure, state, vm, target);
  }
  bool may_resume_on(const ClusterState& state, const VmState& vm, NodeId node) const override {
    return std::ranges::all_of(
        kinds_, [&](const VmStorage* kind) { return kind->may_resume_on(state, vm, node); });
  }
  std::optional<Notice> held_io(const ClusterState& state, const VmState& vm,
                                NodeId node) const override {
    return first(&VmStorage::held_io, state, vm, node);
  }
  std::optional<Notice> pending_growth(const ClusterState& state, const std::string& source,
                                       NodeId node) const override {
    return first(&VmStorage::pending_growth, state, source, node);
  }

  Redundancy redundancy(const ClusterState& state, const VmState& vm) const override {
    Redundancy worst = Redundancy::full;
    for (const VmStorage* kind : kinds_) worst = std::min(worst, kind->redundancy(state, vm));
    return worst;
  }
  bool is_gaining_a_node(const ClusterState& state, const VmState& vm) const override {
    return first(&VmStorage::is_gaining_a_node, state, vm);
  }
  RemainingStorage remaining_on(const ClusterState& state,
                                std::optional<NodeId> only) const override {
    RemainingStorage all;
    for (const VmStorage* kind : kinds_) {
      RemainingStorage one = kind->remaining_on(state, only);
      all.stopping.insert(all.stopping.end(), one.stopping.begin(), one.stopping.end());
      all.needed.insert(all.needed.end(), one.needed.begin(), one.needed.end());
      if (!all.failure) all.failure = std::move(one.failure);
    }
    return all;
  }
  std::optional<std::string> only_copy_on(const ClusterState& state, NodeId node) const override {
    return first(&VmStorage::only_copy_on, state, node);
  }
  std::optional<Notice> loss(const ClusterState& state, const VmState& vm,
                             const FlatSet<NodeId>& gone) const override {
    return first(&VmStorage::loss, state, vm, gone);
  }
  void assume_healthy(ClusterState& copy) const override {
    for (const VmStorage* kind : kinds_) kind->assume_healthy(copy);
  }

 private:
  // Returns the first result that is true or has a value.
  template <class Result, class... Parameters, class... Arguments>
  Result first(Result (VmStorage::*query)(Parameters...) const,
               const Arguments&... arguments) const {
    for (const VmStorage* kind : kinds_) {
      if (Result result = (kind->*query)(arguments...)) return result;
    }
    return {};
  }

  // The wait for a mirror has a limit, so progress() must report it first.
  const std::array<const VmStorage*, 3> kinds_{&mirror_storage(), &resource_storage(),
                                               &pair_storage()};
};

}  // namespace

std::optional<Notice> VmStorage::start_guard(const ClusterState& state, const VmState& vm,
                                             NodeId node, VmRun run) const {
  if (auto held = held_elsewhere(state, vm, node, run)) return held;
  return unusable_on(state, vm, node);
}

std::optional<Notice> VmStorage::migration_guard(const ClusterState& state, const VmState& vm,
                                                 NodeId target) const {
  if (auto held = held_elsewhere(state, vm, target, VmRun::current)) return held;
  return unshared_with(state, vm, target);
}

const VmStorage& vm_storage() {
  static const CombinedStorage storage{};
  return storage;
}

}  // namespace clusterd
