// Notices about host devices and fixed ports that several VMs need.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(config_too_many_rivals, (resource, limit),
                "{limit} other VMs already use the host device or fixed port {resource}, which is "
                "the limit. Use another device, or autoport");
CLUSTERD_NOTICE(excluded_host_device, (device, vm),
                "the host device {device} is also used by {vm}, which may be on the node");
CLUSTERD_NOTICE(excluded_port, (port, vm),
                "the fixed port {port} is also used by {vm}, which may be on the node");

}  // namespace clusterd::notice
