// Notices about watchdog leases.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a watchdog is not armed, or cannot confirm the death of its node.
CLUSTERD_NOTICE(watchdog_device_error, (error), "{error}");
CLUSTERD_NOTICE(watchdog_unsafe, (reason),
                "{reason} (override: cluster.fencing.allow_unsafe_watchdog)");
CLUSTERD_NOTICE(watchdog_needs_three_nodes, (), "watchdog fencing needs at least three nodes");
CLUSTERD_NOTICE(watchdog_lease_too_short, (lease, required),
                "a lease of {lease} would expire during any Corosync membership change; the "
                "minimum is {required}");
CLUSTERD_NOTICE(watchdog_awaits_second_path, (),
                "no storage heartbeat renews its lease, so a failure of the cluster network would "
                "reset the host (to accept that: cluster.on_quorum_loss: self_fence)");
CLUSTERD_NOTICE(watchdog_not_armed, (node), "the watchdog of {node} is not armed");
CLUSTERD_NOTICE(watchdog_may_be_suspended, (node),
                "{node} can be suspended, which also stops its watchdog");
CLUSTERD_NOTICE(watchdog_wait_formula, (lease, timeout, margin, wait),
                "(lease {lease} + 4 x timeout {timeout}) x 1.002 + margin {margin} = {wait}");
CLUSTERD_NOTICE(watchdog_lease_formula, (ring, processing, margin, lease),
                "(membership change {ring} + processing {processing} + margin {margin}) x 1.25 "
                "for two ping intervals = {lease}");

// Rejected log entries.
CLUSTERD_NOTICE(watchdog_report_stale, (), "the watchdog report is from an earlier boot or daemon");
CLUSTERD_NOTICE(watchdog_expiry_unconfirmed, (node),
                "the watchdog timeout of {node} has not been confirmed by enough members");

// What happens to a node that is lost or has no working daemon.
CLUSTERD_NOTICE(vms_run_unmonitored, (), "its VMs keep running without monitoring");
CLUSTERD_NOTICE(watchdog_resets_without_daemon, (lease),
                "its watchdog will reset it unless the daemon returns within {lease}");
CLUSTERD_NOTICE(watchdog_wait_remaining, (remaining),
                "its watchdog reset will be confirmed in {remaining}");
CLUSTERD_NOTICE(watchdog_wait_for_majority, (),
                "its watchdog reset will be confirmed when the timeout has expired on a majority");
CLUSTERD_NOTICE(watchdog_cannot_be_disarmed, (nodes),
                "Cannot disarm the watchdog of {nodes}: an unreachable node that is still running "
                "will be reset");

// History events.
CLUSTERD_NOTICE(watchdog_armed, (node, device, lease),
                "{node} armed its watchdog ({device}), which resets it if fewer than half of the "
                "nodes respond for {lease}");
CLUSTERD_NOTICE(watchdog_disarmed, (node, problem),
                "The watchdog of {node} is no longer armed{problem:?: %}");
CLUSTERD_NOTICE(watchdog_reset_node, (node, detail), "{node} was reset by its watchdog: {detail}");

// The watchdog of this node.
CLUSTERD_NOTICE(watchdog_device_missing, (), "this daemon has no watchdog device");
CLUSTERD_NOTICE(watchdog_lease_not_renewed, (remaining),
                "Watchdog lease not renewed: fewer than half of the nodes respond. This node "
                "will reset in {remaining}");

}  // namespace clusterd::notice
