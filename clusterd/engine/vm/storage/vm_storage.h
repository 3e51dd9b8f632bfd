// The interface to storage that follows a VM from node to node: mirrors (M1 to M8), OCF
// resources (R35) and the disks of fault-tolerant VMs (F4). Starts, migrations, drains, restores
// and forecasts use only this interface, so a new kind of storage does not compile until it has a
// result for each of them. The state machine of each kind remains in its own module.
//
// No function can fail. One that returns a notice returns nullopt if nothing blocks the storage,
// which includes a VM that has no storage of this kind.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Selects the storage of the VM's current or last run, or the storage that its next start will use.
enum class VmRun : std::uint8_t { current, next };

// How far the storage of a VM has become ready on the node that has claimed it.
struct StorageProgress {
  struct Failure {
    std::string resource;
    std::string problem;
  };
  std::optional<Notice> pending{};  // what the node still waits for
  // How long that wait may last from the claim. It is nullopt if the storage enforces its own
  // limit.
  std::optional<Duration> limit{};
  std::optional<Failure> failure{};

  [[nodiscard]] bool is_ready() const { return !pending && !failure; }
};

// Whether the data would survive the loss of a node, from the worst to the best.
enum class Redundancy : std::uint8_t { one_copy, resyncing, full };

// The storage that keeps a node from being powered off after its VMs have left.
struct RemainingStorage {
  std::vector<std::string> stopping{};  // the names of what the node is about to release
  std::optional<Notice> failure{};      // of a release
  std::vector<Notice> needed{};         // one for each VM on another node that depends on this node
};

class VmStorage {
 public:
  // ---- The rows of the table of node checks. Other modules call fitness() instead. ----

  // Returns whether only some nodes can have the VM's storage. If not, the next three functions
  // return nullopt for every node. Takes constant time in a cluster without such storage.
  [[nodiscard]] virtual bool limits_nodes(const ClusterState& state, const VmState& vm) const = 0;
  // Returns why the node lacks the current data, whichever node has claimed the storage.
  [[nodiscard]] virtual std::optional<Notice> unusable_on(const ClusterState& state,
                                                          const VmState& vm, NodeId node) const = 0;
  // Returns why `target` cannot use the storage at the same time as the VM's present node.
  [[nodiscard]] virtual std::optional<Notice> unshared_with(const ClusterState& state,
                                                            const VmState& vm,
                                                            NodeId target) const = 0;
  // Returns why the node's data may differ from what the guest has last used, although it is
  // usable.
  [[nodiscard]] virtual std::optional<Notice> doubt_on(const ClusterState& state, const VmState& vm,
                                                       NodeId node) const = 0;

  // ---- Taking the storage to a node ----

  // Returns why the node must not open the storage now, although its data may be usable.
  [[nodiscard]] virtual std::optional<Notice> closed_on(const ClusterState& state,
                                                        const VmState& vm, NodeId node) const = 0;
  // Returns why the node must wait for another node to release the storage. With VmRun::next, the
  // VM must be declared.
  [[nodiscard]] virtual std::optional<Notice> held_elsewhere(const ClusterState& state,
                                                             const VmState& vm, NodeId node,
                                                             VmRun run) const = 0;
  // Returns a node that holds the storage and will not release it. The VM can start only there.
  [[nodiscard]] virtual std::optional<NodeId> keeping_node(const ClusterState& state,
                                                           const VmState& vm) const = 0;
  // Asks the node to make the storage ready. The caller has checked held_elsewhere(), makes the
  // node a holder of the VM in the same entry, and must make that entry durable.
  virtual void claim(ClusterState& state, const VmState& vm, NodeId node) const = 0;
  [[nodiscard]] virtual StorageProgress progress(const ClusterState& state, const VmState& vm,
                                                 NodeId node) const = 0;
  // Returns the longest time from claim() until the storage is ready.
  [[nodiscard]] virtual Duration timeout(const ClusterState& state, const VmState& vm) const = 0;

  // The guard of a start: held_elsewhere(), or else unusable_on().
  [[nodiscard]] std::optional<Notice> start_guard(const ClusterState& state, const VmState& vm,
                                                  NodeId node, VmRun run) const;
  // The guard of a migration: held_elsewhere(), or else unshared_with().
  [[nodiscard]] std::optional<Notice> migration_guard(const ClusterState& state, const VmState& vm,
                                                      NodeId target) const;

  // ---- While the guest runs ----

  // Returns why a migration to `target` that has begun must be aborted.
  [[nodiscard]] virtual std::optional<Notice> migration_failure(const ClusterState& state,
                                                                const VmState& vm,
                                                                NodeId target) const = 0;
  // Returns whether a guest that has arrived on the node would find its current data there.
  [[nodiscard]] virtual bool may_resume_on(const ClusterState& state, const VmState& vm,
                                           NodeId node) const = 0;
  // Returns why the storage holds the guest's I/O on the node. QEMU cannot exit meanwhile.
  [[nodiscard]] virtual std::optional<Notice> held_io(const ClusterState& state, const VmState& vm,
                                                      NodeId node) const = 0;
  // Returns why the device at the path `source` does not have its declared size on the node yet.
  [[nodiscard]] virtual std::optional<Notice> pending_growth(const ClusterState& state,
                                                             const std::string& source,
                                                             NodeId node) const = 0;

  // ---- Drains, reports and forecasts ----

  [[nodiscard]] virtual Redundancy redundancy(const ClusterState& state,
                                              const VmState& vm) const = 0;
  // Returns whether the storage is about to become usable on a further node by itself.
  [[nodiscard]] virtual bool is_gaining_a_node(const ClusterState& state,
                                               const VmState& vm) const = 0;
  // Examines one node, or all of them if `only` is unset. `needed` is then empty.
  [[nodiscard]] virtual RemainingStorage remaining_on(const ClusterState& state,
                                                      std::optional<NodeId> only) const = 0;
  // Returns the name of a storage whose current data is usable only on this node, or nullopt.
  [[nodiscard]] virtual std::optional<std::string> only_copy_on(const ClusterState& state,
                                                                NodeId node) const = 0;
  // Returns why a running guest has no data left if the nodes in `gone` are unreachable, in
  // addition to those that the state records as dead.
  [[nodiscard]] virtual std::optional<Notice> loss(const ClusterState& state, const VmState& vm,
                                                   const FlatSet<NodeId>& gone) const = 0;
  // Changes a copy of the state as if all creations and repairs had completed. Never call it for
  // the replica.
  virtual void assume_healthy(ClusterState& copy) const = 0;

 protected:
  ~VmStorage() = default;
};

// Returns the combination of all kinds of storage. It has no state of its own.
[[nodiscard]] const VmStorage& vm_storage();

}  // namespace clusterd
