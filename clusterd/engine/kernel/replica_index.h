// ReplicaIndex caches the facts about the replica that the controller needs in every step.
//
// Most steps follow an acknowledgement or a timer and find the state unchanged. With the index,
// their cost depends on the operations in progress and not on the number of VMs. The index is
// derived from the state, so it is not part of a checkpoint, and `apply` never reads it.
#pragma once

#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

struct ReplicaIndex {
  struct Vm {
    VmId id;
    const VmState* state = nullptr;
    const ObservedState* held = nullptr;  // this node's last report; null if it is not a holder
    bool awaited = false;                 // this node must still report whether it runs the VM
  };

  [[nodiscard]] static Vm row(const VmId& id, const VmState& vm, const NodeBoot& self);

  // Rebuilds the index for the daemon `incarnation` on `self`, in O(busy VMs + nodes). The index
  // points into `state` and becomes invalid when that changes.
  void read(const ClusterState& state, const NodeBoot& self, Incarnation incarnation);
  // Updates the index after an entry that changed no VMs but those in `changed`.
  void update(const ClusterState& state, const NodeBoot& self, Incarnation incarnation,
              const std::vector<VmId>& changed);

  // All lists are sorted by id.
  Position position;           // of the state that was read
  std::vector<Vm> busy;        // VMs with an open operation or a VmState::stale_target
  std::vector<NodeId> synced;  // the synced voters
  std::vector<NodeId> lost;    // nodes that are lost and not yet confirmed dead
  std::vector<NodeId> under_power_operation;
  bool is_synced = false;    // this incarnation of the daemon is a synced member
  bool coordinates = false;  // this node is the coordinator

 private:
  void read_nodes(const ClusterState& state, const NodeBoot& self, Incarnation incarnation);
};

}  // namespace clusterd
