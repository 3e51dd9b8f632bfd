// The timing of self-fencing (R20): how long an isolated node keeps running, and how long the other
// nodes must wait for its watchdog. No function here can fail.
#pragma once

#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the configured timeout, or a quarter of the lease but at least 2 s. Watchdog devices
// count whole seconds, so the result is rounded up.
[[nodiscard]] Duration hardware_timeout(const WatchdogSettings& settings);
// Returns the time from a node's last acknowledged ping to its reset. Some hardware resets only at
// the second expiry of its timeout. A frozen node can last longer: see shortest_wait().
[[nodiscard]] Duration latest_reset(const WatchdogSettings& settings);
// Returns the time from the last feed until the reset in software. That is one timeout after the
// hardware's second expiry, and one before the end of shortest_wait().
[[nodiscard]] Duration software_reset_delay(Duration timeout);
// Returns the time between two pings of one node: a tenth of the lease.
[[nodiscard]] Duration ping_interval(Duration lease);

// The safety bound. Returns the time from a node's last acknowledged ping until it has certainly
// been reset: (lease + 4 x timeout) x 1.002 + 1 s. Some hardware resets only at its second expiry
// and can be fed until then. A node may check its lease, freeze for almost those two timeouts, and
// then feed the watchdog, which gives it two more. The factor covers the drift of two clocks. Both
// arguments are clamped to the range from 0 to limits::kDuration.
[[nodiscard]] Duration shortest_wait(Duration lease, Duration timeout);
// Returns the calculation of shortest_wait() with its numbers.
[[nodiscard]] Notice wait_formula(Duration lease, Duration timeout);

// The liveness bound. Returns the shortest lease that does not expire while Corosync forms a new
// ring, which takes up to `ring`: two ping intervals + ring + processing delay + margin.
[[nodiscard]] Duration shortest_lease(Duration ring);
// Returns the calculation of shortest_lease() with its numbers.
[[nodiscard]] Notice lease_formula(Duration ring);

// Returns how long a node ignores the pings that another node writes to the storage, after its last
// ping over the network. `interval` is the ping interval, and `ring` is as above. This is the time
// in which a quorate side learns of a loss, so that the storage does not prolong the lease of an
// isolated node. It is shorter, down to zero, if too little of the lease would remain.
[[nodiscard]] Duration storage_delay(Duration interval, Duration ring);

}  // namespace clusterd
