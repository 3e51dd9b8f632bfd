// Which VMs a node sends and keeps. Every node derives its share from the state.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/model/state.h"

namespace clusterd {

// A VM in the standing work of a node. A change of any member restarts the work for that VM.
struct AssignedVm {
  std::string plan;
  PlanGeneration generation;
  bool kept = false;    // the node receives the VM; otherwise it sends it
  bool active = false;  // with `run`, as in SentVm
  Generation run{};
  PlanGeneration term{};  // as in KeptVm

  CLUSTERD_FIELDS(s.plan, s.generation, s.kept, s.active, s.run, s.term);
  friend bool operator==(const AssignedVm&, const AssignedVm&) = default;
};

struct Assignment {
  std::map<VmId, AssignedVm> vms;
  std::map<std::string, std::uint64_t> bandwidth;  // the node's share by site, in KiB/s
  Digest inputs;  // covers all else that replication_request() takes from the state

  CLUSTERD_FIELDS(s.vms, s.bandwidth, s.inputs);
  friend bool operator==(const Assignment&, const Assignment&) = default;
};

// Returns the work of `host`. Takes O(members of all plans), and copies no domain XML.
[[nodiscard]] Assignment assignment_of(const ClusterState& state, const NodeBoot& host);

// Returns the request for this work, without its revision. Precondition: `work` is a subset of
// assignment_of(state).
[[nodiscard]] ConfigureReplication replication_request(const ClusterState& state,
                                                       const Assignment& work);

}  // namespace clusterd
