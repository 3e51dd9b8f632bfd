// Notices about a libvirt that hangs, and about the starts that it blocks.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(
    libvirt_killed, (pid),
    "The libvirt daemon (pid {pid}) did not respond and was killed, so that the service "
    "manager restarts it. The VMs keep running (cluster.conditions.restart_libvirt)");
CLUSTERD_NOTICE(libvirt_not_killed, (error),
                "The libvirt daemon does not respond, and clusterd cannot restart it: {error}. "
                "Restart libvirtd or virtqemud by hand");

}  // namespace clusterd::notice
