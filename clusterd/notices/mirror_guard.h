// Notices about guests that can interfere with the connection of a mirror.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(alarm_mirror_exposed, (mirror, reason),
                "A guest of this node could take an address of mirror {mirror}: {reason}");
CLUSTERD_NOTICE(config_mirror_exposed, (mirror, node, reason),
                "on {node}, a guest could take an address of mirror {mirror}: {reason}");
CLUSTERD_NOTICE(mirror_guest_unfiltered, (vm, device),
                "{vm} is attached to its network through {device}, which clusterd cannot filter. "
                "Attach the VM to a Linux bridge without a <target>, or to another network");
CLUSTERD_NOTICE(mirror_guest_filter_failed, (problem), "the filter cannot be loaded: {problem}");

}  // namespace clusterd::notice
