// The alarms about replicas that are current, but may not have the expected content.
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
CLUSTERD_NOTICE(
    alarm_replica_incomplete, (plan, vm, disks, complete),
    "The newest recovery point of {vm} in plan {plan} lacks {disks}, which the guest "
    "no longer has although it is declared. If `clusterctl vm diff {vm}` shows the disk "
    "as pending, restart the VM. Otherwise attach it again, or remove it from "
    "the declaration{complete:?. The last complete point, of %, is kept while the journal has "
    "room}");
CLUSTERD_NOTICE(alarm_plan_instant_late, (plan, period, last),
                "The VMs of plan {plan} share no recent recovery point, although instant_every is "
                "{period}{last:?. Their last shared instant is %}");

}  // namespace clusterd::notice
