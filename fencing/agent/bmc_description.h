// The action `identify`, which asks a BMC about its host. No agent has it, so ipmitool or
// fencing/helpers/describe-redfish runs in the agent's place, with the same options.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/config/fence_target.h"
#include "fencing/agent/call_runner.h"

namespace clusterd::agent {

inline constexpr const char* kIdentifyAction = "identify";

// Interprets the result of `identify` for a device of `node`. Returns nullopt if the BMC has given
// no clear reply, so that an earlier result still holds.
[[nodiscard]] std::optional<DeviceIdentity> identity_of(BmcProtocol protocol,
                                                        const CallResult& result,
                                                        const std::string& node,
                                                        const HostUuids& hosts);

}  // namespace clusterd::agent
