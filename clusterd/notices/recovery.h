// Whether the guests of a failover have answered. model/api/recovery_report.h selects the notices.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// One for each RecoveryState.
CLUSTERD_NOTICE(recovery_down, (vm), "{vm} is down");
CLUSTERD_NOTICE(recovery_not_healthy, (vm), "{vm} is not healthy");
CLUSTERD_NOTICE(recovery_booting, (vm), "{vm} has not answered yet");
CLUSTERD_NOTICE(recovery_lost_again, (vm), "{vm} lost another node before it answered");
CLUSTERD_NOTICE(recovery_stopped, (vm), "{vm} was taken out of service before it answered");
CLUSTERD_NOTICE(recovery_unrecorded, (vm), "the health of {vm} was not recorded");
CLUSTERD_NOTICE(recovery_unchecked, (vm), "nothing checks {vm}");
CLUSTERD_NOTICE(recovery_healthy, (vm, after), "{vm} was healthy after {after}");

CLUSTERD_NOTICE(recovery_count, (healthy, total), "{healthy} of {total:% VM|% VMs} recovered");
CLUSTERD_NOTICE(recovery_summary, (count, vms), "{count:?%; }{vms}");

// History events. The engine does not know how long Corosync needed to detect the failure.
CLUSTERD_NOTICE(failover_complete, (id, vms),
                "Failover {id} has finished (times from its detection): {vms}");
CLUSTERD_NOTICE(failover_incomplete, (id, vms),
                "Failover {id} is incomplete (times from its detection): {vms}");
CLUSTERD_NOTICE(failover_late_answer, (vm, id, after),
                "{vm} has recovered, {after} after failover {id} began");
CLUSTERD_NOTICE(plan_late_answer, (vm, plan, after),
                "{vm} has recovered, {after} after {plan} began to move to this site");
CLUSTERD_NOTICE(plan_recoveries, (plan, vms), "Arrival of {plan}: {vms}");

CLUSTERD_NOTICE(plan_guests_silent, (vms),
                "{vms} started, but did not answer. See: clusterctl status");
CLUSTERD_NOTICE(progress_site_booting, (vms), "Waiting for {vms} to answer");
CLUSTERD_NOTICE(progress_site_starting_and_booting, (down, booting),
                "Starting {down}, and waiting for {booting} to answer");

}  // namespace clusterd::notice
