// Notices about what a failover would recover.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// What limits the number of recoverable node failures. `down` lists the failed nodes.
CLUSTERD_NOTICE(limit_no_placement, (down),
                "{down:?without %, }the guaranteed VMs may not all fit on the remaining nodes");
CLUSTERD_NOTICE(limit_no_quorum, (),
                "Corosync has no quorum; restore the missing nodes or their links");
CLUSTERD_NOTICE(limit_too_few_votes, (down),
                "without {down}, Corosync has too few votes for quorum; add or restore a node or a "
                "quorum device");
CLUSTERD_NOTICE(limit_too_few_daemons, (down),
                "{down:?without %, }too few clusterd daemons remain to act; start the stopped "
                "daemons, and check the Corosync settings with `clusterctl doctor`");
CLUSTERD_NOTICE(limit_untrusted_state, (),
                "the cluster state is untrusted; restore the missing nodes, or run `clusterctl "
                "recover --accept-state NODE`");
CLUSTERD_NOTICE(limit_watchdog_lease, (down),
                "{down:?without %, }fewer than half of the nodes remain, so their watchdogs reset "
                "them");
CLUSTERD_NOTICE(limit_no_fence_method, (node),
                "{node} cannot be fenced; configure or repair its fence device, then run "
                "`clusterctl fence-test`");
CLUSTERD_NOTICE(limit_watchdog_majority, (down, node),
                "{down:?without %, }{node} cannot be fenced: confirming a watchdog reset needs "
                "more than half of the nodes; add a fence device");
CLUSTERD_NOTICE(limit_min_healthy, (down, node),
                "{down:?without %, }{node} is not fenced because cluster.fencing.min_healthy is "
                "not met; lower that setting to allow it");
CLUSTERD_NOTICE(
    limit_silent_satellites, (down, node),
    "{down:?without %, }{node} is not fenced, because so many silent satellites suggest "
    "a network failure; only hosts whose devices report \"off\" are recovered");
CLUSTERD_NOTICE(limit_fence_rate, (down, node),
                "{down:?without %, }{node} is not fenced because cluster.fencing.max_per_hour is "
                "reached; raise that setting to allow it");
CLUSTERD_NOTICE(limit_disarmed, (), "the cluster is disarmed; run `clusterctl arm`");
CLUSTERD_NOTICE(limit_search_incomplete, (),
                "there are too many larger sets of nodes to evaluate; use `clusterctl what-if "
                "--down NODE` for a specific set");

CLUSTERD_NOTICE(power_loss_needs_operator, (nodes),
                "a host that loses all power needs an operator ({nodes}); see `clusterctl doctor`");

CLUSTERD_NOTICE(alarm_node_unavailable, (node, reason),
                "Node {node} is missing from the failover reserve{reason:?: %}");

}  // namespace clusterd::notice
