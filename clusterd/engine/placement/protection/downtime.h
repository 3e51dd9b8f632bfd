// Predicts how long a VM would be down if its node crashed now, and reports its last measured
// downtime. Used only for reports.
//
// The prediction is an upper bound for a failover without further faults. It adds Corosync's
// detection time, the observed duration of fencing, the observed start time of the VM, the time
// that it waits for other VMs (start_after, parallel_starts_per_node), and its lock leases.
#pragma once

#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

class Downtime {
 public:
  // `detection` is the time from a node failure to the new Corosync membership. If it is 0
  // (unknown), every result is nullopt. `state` must outlive this object. Takes O(history).
  Downtime(const ClusterState& state, Duration detection);

  // Returns nullopt if the VM is not active or should not run, if its node cannot be fenced, if a
  // lock on its disks would not expire, or if no start or fence duration has been observed.
  [[nodiscard]] std::optional<DowntimeReport> predicted(const VmState& vm, const VmId& id) const;
  // Returns the downtime of the VM's last successful failover in the 24 hours before `now`.
  [[nodiscard]] std::optional<Duration> measured(const VmId& id, ClusterTime now) const;

 private:
  [[nodiscard]] std::optional<Duration> fence(NodeId node) const;
  // Precondition: the VM is active on `lost`, and should run.
  [[nodiscard]] std::int64_t batches_before(const VmId& id, NodeId lost) const;
  [[nodiscard]] Duration start(const VmId& id) const;
  [[nodiscard]] Duration until_started(const VmId& id, NodeId lost, int depth) const;
  [[nodiscard]] Duration until_up(const VmId& id, NodeId lost, int depth) const;

  const ClusterState& state_;
  const Duration detection_;
  Duration agreement_;
  // The longest observed start of each VM. Starts during a failover take precedence over others.
  std::map<VmId, Duration> starts_;
  std::map<VmId, Duration> boots_;     // the longest time until the guest agent responded
  std::map<NodeId, Duration> fences_;  // the longest observed fence of each node
  Duration longest_start_{0};          // among all VMs; 0 if no start was observed
  struct StartQueue {
    std::int64_t at_once = 1;
    std::vector<std::pair<std::int64_t, VmId>> order;  // with the negated priority
  };
  mutable std::map<NodeId, StartQueue> queues_;  // of the nodes whose VMs were asked for
  // Caches until_up() by VM and depth, because many start_after chains can lead to one VM.
  mutable std::map<std::pair<VmId, int>, Duration> up_;
};

}  // namespace clusterd
