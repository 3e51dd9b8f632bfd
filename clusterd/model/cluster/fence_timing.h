// The time that a fence agent needs to switch the power. The adapter, the simulator and the
// forecast of the downtime share these rules.
#pragma once

#include <cstdint>

#include "clusterd/base/time.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns how long one `status` of the device took in its last check, or 0 if that is unknown.
// Below kDeviceAccessLevel, only the time for all devices of the node is known.
[[nodiscard]] Duration query_time(const DeviceStatus& known);

// Returns how a power operation reaches the device. `known` is nullptr if the device has never been
// queried, and `failures` counts the failed attempts of this operation.
[[nodiscard]] DeviceAccess planned_access(const FenceDevice& device, const DeviceStatus* known,
                                          std::uint32_t failures);

// Returns the time after which an agent that runs `off` or `on` is killed: at least the device's
// `timeout`, and more if its options and `query`, the time of one `status`, require that. With a
// `query` of 0, it is the `timeout`.
[[nodiscard]] Duration switch_limit(const FenceDevice& device, Duration query);

// Returns how long the agent sleeps during `off`. Of the defaults, only that of IPMI is known.
[[nodiscard]] Duration expected_waits(const FenceDevice& device);

}  // namespace clusterd
