// The mark on every reply of a node that may not have the current state of the cluster.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// `as_of` is the date of the newest log entry that the node has. It is absent without a state.
CLUSTERD_NOTICE(outdated, (cause, as_of),
                "Outdated: {cause}.{as_of:? Its last known state of the cluster is from %.} For "
                "the current state, use a node that has quorum and is synced");

// The causes.
CLUSTERD_NOTICE(outdated_no_quorum, (), "this node has no quorum");
CLUSTERD_NOTICE(outdated_no_relay, (), "this satellite has no relay");
CLUSTERD_NOTICE(outdated_ring_stalled, (), "Corosync delivers no messages to this node");
CLUSTERD_NOTICE(outdated_unresponsive, (), "the daemon on this node does not respond");
CLUSTERD_NOTICE(outdated_not_synced, (), "this node is not synced");

}  // namespace clusterd::notice
