// Notices about the sensors of a node's BMC.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(alarm_sensors_unreadable, (problem),
                "The sensors of this node's BMC cannot be read: {problem}");
CLUSTERD_NOTICE(sensors_without_bmc, (),
                "the host has no /dev/ipmi0, and the node has no IPMI fence device");

}  // namespace clusterd::notice
