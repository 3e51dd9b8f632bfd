// Closes the TCP connection of a migration from outside QEMU. While QEMU sends the last memory
// pages, the guest is paused and the monitor is locked. If the target becomes unreachable then,
// libvirt cannot abort the migration, and TCP gives up only after about 15 minutes
// (docs/design/vms.md#hung-migrations).
#pragma once

#include <sys/types.h>

#include "clusterd/base/result.h"

namespace clusterd::libvirt {

enum class Connections { with_unacknowledged_data, all };

// Closes the selected connections of the process `qemu` that lead to a port in this host's
// migration range. Returns whether there was one. Fails if `ss` from iproute2
// fails, or if the kernel does not close the connection. Blocks, so call it on a worker thread.
[[nodiscard]] Result<bool> close_migration_connections(
    pid_t qemu, Connections which = Connections::with_unacknowledged_data);

}  // namespace clusterd::libvirt
