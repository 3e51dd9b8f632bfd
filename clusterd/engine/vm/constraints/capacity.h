// Computes the memory and vCPUs that each node has free.
//
// A node offers its declared capacity (by default, the one that libvirt reports) minus
// host_reserved, multiplied by the overcommit factor. A VM counts on each of its holders: the node
// boots on which it may be active or is being started, unless they are confirmed dead (R27).
// constraints.h uses these figures to exclude nodes that are too full.
#pragma once

#include <cstddef>
#include <cstdint>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns a - b, or 0 if that would be negative.
[[nodiscard]] constexpr std::uint64_t saturating_sub(std::uint64_t a, std::uint64_t b) {
  return a > b ? a - b : 0;
}

// The combined resources of one or more VMs. Sums saturate instead of wrapping.
struct Demand {
  std::uint64_t memory = 0;  // bytes
  std::uint64_t vcpus = 0;
  std::size_t vms = 0;

  void add(const Resources& size);
};

// The memory limit that applies to a start. In degraded mode, a guaranteed (not preemptible) VM
// that is being recovered or restarted may use the higher factor overcommit.degraded_memory instead
// of staying down. `outside_margin` also leaves the node's margin free (margin.h), which is only a
// preference.
enum class Mode : std::uint8_t { normal, degraded, outside_margin };

struct NodeCapacity {
  std::uint64_t memory = 0;  // bytes offered to all VMs together
  std::uint64_t vcpus = 0;
  std::uint64_t memory_used = 0;
  std::uint64_t vcpus_used = 0;
  std::uint64_t degraded_memory = 0;  // bytes in degraded mode; never less than `memory`
  std::uint64_t margin = 0;           // bytes of `memory` that the host and its QEMU processes need
  std::uint64_t margin_per_vm = 0;    // by which each VM raises `margin`

  // Returns 0 if the node is overloaded, which can happen after its capacity was lowered.
  [[nodiscard]] std::uint64_t memory_free(Mode mode = Mode::normal) const {
    const std::uint64_t offer = mode == Mode::degraded ? degraded_memory : memory;
    return saturating_sub(saturating_sub(offer, memory_used),
                          mode == Mode::outside_margin ? margin : 0);
  }
  [[nodiscard]] std::uint64_t vcpus_free() const {
    return vcpus > vcpus_used ? vcpus - vcpus_used : 0;
  }
  void take(const Resources& size);
  void give_back(const Resources& size);  // undoes take()

  friend bool operator==(const NodeCapacity&, const NodeCapacity&) = default;
};

// The capacity of all nodes. Construction takes O(nodes) if the VmTable is settled.
class Capacity {
 public:
  explicit Capacity(const ClusterState& state);

  // Returns zero capacity for an unknown node.
  [[nodiscard]] NodeCapacity of(NodeId node) const;

  // Counts a VM of this size on the node. Ignores an unknown node.
  void reserve(const Resources& size, NodeId node);
  // Undoes reserve().
  void release(const Resources& size, NodeId node);

 private:
  FlatMap<NodeId, NodeCapacity> nodes_;
};

// Returns the capacity of the node without any VMs on it.
[[nodiscard]] NodeCapacity offer_of(const ClusterState& state, const NodeState& node);

// Returns what the secondaries of fault-tolerant VMs take on the node. Capacity counts it as used.
[[nodiscard]] Resources secondaries_on(const ClusterState& state, NodeId node);

// Returns Capacity(state).of(node) without computing the other nodes.
[[nodiscard]] NodeCapacity capacity_of(const ClusterState& state, NodeId node);

// Returns the starts that count against parallel_starts_per_node on each node. A start with an
// unknown outcome may stay open for long, so it does not count.
[[nodiscard]] FlatMap<NodeId, std::uint32_t> used_start_slots(const ClusterState& state);

// Returns whether this boot has left the Corosync membership and is not confirmed dead.
[[nodiscard]] bool is_lost(const ClusterState& state, const NodeBoot& host);

// Returns whether one of the VM's holders is a boot of this node that is not confirmed dead.
[[nodiscard]] bool may_be_active_on(const ClusterState& state, const VmState& vm, NodeId node);

}  // namespace clusterd
