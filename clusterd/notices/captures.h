// Notices of `clusterctl vm pause-captures`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(ctl_pause_other_node, (vm, node),
                "{vm} is not active on this host. Run the command on {node}");
CLUSTERD_NOTICE(ctl_pause_capture_open, (vm),
                "A capture of {vm} is still open, so the program was not run. If `clusterctl task "
                "list` shows a backup, wait for it or cancel it");
CLUSTERD_NOTICE(ctl_pause_failed, (vm, error), "Cannot pause the captures of {vm}: {error}");
CLUSTERD_NOTICE(ctl_pause_cannot_run, (program, error), "Cannot run {program}: {error}");

}  // namespace clusterd::notice
