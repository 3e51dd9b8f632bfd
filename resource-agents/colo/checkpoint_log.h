// Decides from QEMU's log whether a paused secondary still has a complete checkpoint (F1).
//
// QEMU receives a checkpoint into a buffer, and then loads it. After a failure of either step, the
// monitor shows the same paused guest, and only the logged error differs.
#pragma once

#include <string_view>

namespace clusterd::colo {

// Returns whether the secondary has stopped following its primary because it lost the connection,
// which QEMU does not use while it loads. Any other error, or none, leaves the secondary in doubt.
// `log` may begin with earlier runs. `copy` is the path of this run's disk, which libvirt has
// logged with QEMU's arguments.
[[nodiscard]] bool shows_lost_connection(std::string_view log, std::string_view copy);

}  // namespace clusterd::colo
