// What the cluster knows about a fence device besides its power status: which host it controls, and
// whether it may switch the power (R17).
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the system UUIDs that the nodes have last reported, also of those that are down.
[[nodiscard]] HostUuids host_uuids(const ClusterState& state);

// Records what a status query of a member has found out about the devices that it has queried.
void record_identities(NodeState& node, const PowerOperationResult& query);

// Records the devices that have cut the power in a fence that confirms a death.
void record_switched_devices(NodeState& node, const PowerOperationResult& fence);

// Returns the status of a device for a new boot, with only what does not depend on the boot.
[[nodiscard]] DeviceStatus status_for_boot(const DeviceStatus& known, BootId boot);

// Returns why a device must not be reported as ready although it may respond, or nullopt.
[[nodiscard]] std::optional<Notice> device_problem(const NodeState& node,
                                                   const std::string& device);

// Returns whether a real fence, or the BMC's own replies, have shown that it can fence the node.
[[nodiscard]] bool is_device_proven(const NodeState& node, const std::string& device);

}  // namespace clusterd
