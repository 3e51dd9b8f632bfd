// The checks of one node for one VM, which are the rows of the table in fitness.cc. Each returns
// the problem that it has found, or nullopt, and cannot fail. The table decides what follows from a
// problem, so only this module may include this header.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "clusterd/engine/vm/constraints/fitness.h"

namespace clusterd::node_checks {

using Check = std::optional<Exclusion>(const PlacementVm& vm, const PlacementNode& node,
                                       Detail detail);

Check has_hypervisor, accepts_vms, works_on_disks;

// These read only the attributes in a RuleKey. Facts that the node has not reported exclude
// nothing.
Check declared_rules, hardware, required_storage;

Check usable_storage, shared_storage, open_storage, trusted_storage;  // see vm_storage.h
Check shared_file_systems;
Check running_machine, running_topology;  // a running guest keeps its hardware

// The results of the node's readiness checks (R33).
Check same_storage, current_disks, proven_disks, working_disks, passed_checks, known_readiness;
Check connected_bridges;

// Unlike a readiness check, neither of these can be a false alarm.
Check no_stray_definition, firmware_key;

Check working_networks, not_evacuated, not_avoided;  // R36
Check no_stale_target, steady;
Check runs_vms;                // see run_failures.h
Check runs_pairs, runs_alone;  // for fault-tolerant VMs

// The forms of declared_rules() and hardware() for a node that may never have joined. `declaration`
// is null for an undeclared node, which provides nothing. `name` is that of the node.
[[nodiscard]] std::optional<Exclusion> check_declarations(const std::set<std::string>& needs,
                                                          const PlacementRules& rules, NodeId node,
                                                          const std::string& name,
                                                          const NodeDeclaration* declaration,
                                                          Detail detail);
[[nodiscard]] std::optional<Exclusion> check_hardware(const ClusterState& state,
                                                      const ResolvedVm& vm, NodeId node,
                                                      const NodeState& host, Detail detail);

}  // namespace clusterd::node_checks
