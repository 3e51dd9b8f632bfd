// Notices about the secrets of fence devices that local users can read.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(config_fence_secret_exposed, (reason),
                "local users could read its secret in the arguments of a process: {reason}");
CLUSTERD_NOTICE(alarm_fence_secret_exposed, (device, reason),
                "Local users can read the secret of fence device {device} in the arguments of a "
                "process: {reason}");

// Reasons.
CLUSTERD_NOTICE(exposed_by_vmware, (),
                "fence_vmware passes it to VMware's programs. Use fence_vmware_rest or "
                "fence_vmware_soap");
CLUSTERD_NOTICE(exposed_by_snmp_wrapper, (option),
                "the program in {option} may accept it in no other way. Remove that option");
CLUSTERD_NOTICE(exposed_kg_zero, (),
                "ipmitool has no other input for a hexadecimal_kg with the byte 00. Give the BMC a "
                "key without that byte");
CLUSTERD_NOTICE(exposed_kg_line_feed, (option),
                "with {option}, ipmitool has no other input for a hexadecimal_kg with the byte 0a. "
                "Remove that option, or give the BMC a key without that byte");

}  // namespace clusterd::notice
