// ReplicaIndex: what a controller asks of its replica in every step, looked up once.
//
// Most steps follow an acknowledgement or a timer and find the state as the step before left it.
// With the index they cost what is under way, not what is declared. It follows from the state
// alone: no checkpoint holds it, and nothing that is replicated reads it.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

struct ReplicaIndex {
  struct Vm {
    VmId id;
    const VmState* state = nullptr;
    const Sighting* held = nullptr;        // by this host; null: it is none of its holders
    const HealthPolicy* health = nullptr;  // health_policy() of queries.h, if it is held
    bool awaited = false;                  // this host has yet to say whether it has it
  };

  // Forgets what it had and reads `state` for the daemon `run` on `self`. Cannot fail;
  // O(VMs + nodes). It points into `state`, and is void as soon as that changes.
  void read(const ClusterState& state, const Host& self, Incarnation run);
  // The same, if of all VMs only `changed` differs from the last time, and is still there.
  // O(log VMs + busy ones + nodes).
  void update(const ClusterState& state, const Host& self, Incarnation run, const VmId& changed);

  Position position;           // of the state that was read
  std::vector<Vm> vms;         // all, by id
  std::vector<Vm> busy;        // those with an operation or a leftover, by id
  std::vector<NodeId> synced;  // members, ascending
  std::vector<NodeId> lost;    // not proven dead yet, ascending
  std::vector<NodeId> under_power_operation;  // ascending
  bool is_synced = false;                     // this very daemon is a synced member
  bool coordinates = false;                   // coordinator() of queries.h names this node
  bool guarded = false;                       // is_synced, and is_guarded() of lease.h
  std::optional<Duration> ping_every;         // of lease.h

 private:
  void read_nodes(const ClusterState& state, const Host& self, Incarnation run);
};

}  // namespace clusterd
