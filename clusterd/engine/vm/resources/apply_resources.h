// The changes that log entries make to the holders of resources (R35). A boot becomes a holder
// before it may call an agent's start. Only its own report or its death removes it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/model/config/check.h"

namespace clusterd {

[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportResource& body);

// Makes the node a holder of the VM's resources, and asks it to start them. The caller has checked
// resource_blocker(), and must make the entry durable.
void claim_resources(ClusterState& state, const VmState& vm, NodeId node);

// Makes the new boot of a node a holder of all resources until it has probed them, because a boot
// may activate storage by itself.
void probe_after_boot(ClusterState& state, NodeId node);

// Does the same on every node that may be running, for the resources that `next` adds, changes or
// adds to a VM. Call it before `next` is installed.
void probe_changed_resources(ClusterState& state, const Configuration& next);

// Updates VmDefinition::resources after the VM's declaration was installed.
void update_resource_list(const Configuration& config, const VmDeclaration& declaration,
                          VmState& vm);

// Rejects the change or deletion of a resource that may be in use, because its agent must stop it
// with the parameters with which it was started. Also rejects a further resource for a migrating
// VM.
[[nodiscard]] std::vector<Finding> check_resources_in_use(const ClusterState& state,
                                                          const Configuration& next);

}  // namespace clusterd
