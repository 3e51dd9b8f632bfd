// Combines the load that the nodes have shared (load_monitor.h) with the current places of the VMs,
// and predicts how a migration changes it.
//
// The load of a node, for processors and for memory alike, is the use by its domains plus the
// host's pressure: use alone cannot exceed 100 %, however many guests are waiting. Each VM is
// charged with the pressure in proportion to its use, and is expected to take that part along.
// Otherwise, a VM that causes pressure by itself would migrate forever.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>

#include "clusterd/model/api/load_report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// A node is overloaded from this load on: 80 % of its processors, or 90 % of its memory.
inline constexpr std::array<std::int64_t, 2> kOverloadAt{800'000, 900'000};

// Has only the nodes with a fresh sample, and the sampled VMs that are active on them.
struct MeasuredLoad {
  struct Node {
    LoadShares use;
    LoadShares pressure;
  };
  std::map<NodeId, Node> nodes;
  std::map<VmId, MeasuredUse> vms;
};

// Returns the interval of the samples: a twentieth of the stabilization window, from 1 s to 30 s.
[[nodiscard]] Duration load_interval(const ClusterState& state);

// Adds `use` to `sum`, and saturates instead of wrapping.
void add_use(MeasuredUse& sum, const MeasuredUse& use);

// Returns the VM's use according to the fresh message of `node`. If that lacks the VM, it uses the
// newest fresh message that has it. Returns nullopt if there is none.
[[nodiscard]] std::optional<MeasuredUse> shared_use(const LoadSamples& samples, const VmId& vm,
                                                    std::optional<NodeId> node, ClusterTime now);

// Takes one walk over the VMs, unless there are no samples.
[[nodiscard]] MeasuredLoad measured_load(const ClusterState& state, const LoadSamples& samples,
                                         ClusterTime now);
// These convert between ids and names. Names that the state lacks are ignored.
[[nodiscard]] LoadReport report_load(const ClusterState& state, const MeasuredLoad& load);
[[nodiscard]] MeasuredLoad measured_load(const ClusterState& state, const LoadReport& report);

// The measured load during the search for migrations. `load` must outlive it.
class LoadModel {
 public:
  LoadModel(const ClusterState& state, const MeasuredLoad& load);

  // Returns how much the migration lowers the sum of the squared loads, if it relieves an
  // overloaded node and overloads nothing else. Returns 0 otherwise, or if a sample is missing.
  [[nodiscard]] std::int64_t relief(const VmId& vm, NodeId from, NodeId to) const;
  // Returns whether the target would stay clearly below an overload, or has no sample.
  [[nodiscard]] bool has_headroom(const VmId& vm, NodeId from, NodeId to) const;
  // Returns the load of processors and memory in millionths, or nullopt without a sample.
  [[nodiscard]] std::optional<std::array<std::int64_t, 2>> load_of(NodeId node) const;
  // Precondition: the VM has not been migrated in this model before.
  void migrate(const VmId& vm, NodeId from, NodeId to);

 private:
  using Pair = std::array<std::int64_t, 2>;
  struct Node {
    Pair capacity;
    Pair load;
  };

  // Returns the load that the VM, which was measured on `from`, would cause on `on`.
  [[nodiscard]] Pair size_on(const VmId& vm, NodeId from, const Node& on) const;

  const MeasuredLoad& measured_;
  std::map<NodeId, Node> nodes_;
};

}  // namespace clusterd
