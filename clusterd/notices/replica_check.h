// The alarms about the comparison of replicas with the disks of their VMs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(alarm_replica_difference, (plan, vm, size, found),
                "Up to {size} of the replica of {vm} in plan {plan} differed from its disks, last "
                "at {found}. Another program or the storage has changed one of them. The "
                "differences are repaired as they are found, but earlier recovery points may be "
                "wrong");
CLUSTERD_NOTICE(alarm_replica_not_compared, (plan, vm, since, period),
                "A part of the replica of {vm} in plan {plan} has not been compared with its disks "
                "since {since}, although compare_every is {period}");

}  // namespace clusterd::notice
