// The time that a fence agent needs to switch the power. The adapter, the simulator and the
// forecast of the downtime share these rules.
#pragma once

#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the time after which an agent that runs `off` or `on` is killed: at least the device's
// `timeout`, and more if its options and `query`, the time of one `status`, require that. With a
// `query` of 0, it is the `timeout`.
[[nodiscard]] Duration switch_limit(const FenceDevice& device, Duration query);

// Returns how long the agent sleeps during `off`, as far as the device's options declare it.
[[nodiscard]] Duration declared_waits(const FenceDevice& device);

}  // namespace clusterd
