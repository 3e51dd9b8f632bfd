// Notices about replication, view changes and acknowledgements.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why this node cannot take part in the cluster yet.
CLUSTERD_NOTICE(waiting_for_quorum, (),
                "This node has no quorum, so it does not start, migrate or fence anything");
CLUSTERD_NOTICE(waiting_for_init, (),
                "No cluster has been created yet. Run `clusterctl init NAME` on one node");
CLUSTERD_NOTICE(waiting_for_intact_state, (), "Waiting for a node with an intact cluster state");
CLUSTERD_NOTICE(waiting_for_more_states, (present, nodes),
                "Waiting for more nodes with an intact cluster state ({present} of {nodes} "
                "daemons are present)");
CLUSTERD_NOTICE(waiting_for_best_state, (node),
                "Waiting for {node}, which has the newest cluster state. Run `clusterctl status` "
                "there to check that it has quorum");
CLUSTERD_NOTICE(waiting_for_snapshot, (),
                "Waiting for a copy of the cluster state from a synced member");
CLUSTERD_NOTICE(waiting_for_own_disk, (),
                "This node cannot write the cluster state. Its VMs keep running, and it rejoins "
                "when its disk is repaired");
CLUSTERD_NOTICE(
    waiting_for_repaired_disks, (nodes, armed),
    "Waiting for {nodes}, which may have a newer cluster state but cannot write to "
    "disk. Repair the disk, or stop clusterd there if its state is lost{armed:?. Without clusterd, "
    "the watchdog resets % with all VMs, because nothing else renews the lease}");
CLUSTERD_NOTICE(node_of_other_cluster, (node, cluster),
                "{node} is ignored because it belongs to another cluster ({cluster})");
CLUSTERD_NOTICE(ring_of_other_cluster, (name, cluster),
                "This node belongs to cluster {name} ({cluster}), but most nodes in its Corosync "
                "membership belong to another cluster. Correct corosync.conf, or stop clusterd "
                "here and move its state directory away to join them");
CLUSTERD_NOTICE(snapshot_of_other_cluster, (cluster),
                "This node belongs to cluster {cluster} and has rejected the state of another "
                "cluster");

// `detail` is empty on the other nodes.
CLUSTERD_NOTICE(alarm_state_unwritable, (node, detail),
                "{node} cannot write the cluster state{detail:? (%)}. Its VMs keep running, but "
                "are not monitored. Free some space or repair the disk of /var/lib/clusterd there");

// Log lines.
CLUSTERD_NOTICE(group_message_rejected, (node, reason), "Rejected a message from {node}: {reason}");
CLUSTERD_NOTICE(log_entry_rejected, (index, node, reason),
                "Log entry {index} from {node} was rejected: {reason}");
CLUSTERD_NOTICE(view_reopened, (node),
                "Forming the view again because {node} has a newer state than the node that "
                "installed it");
CLUSTERD_NOTICE(view_proposal_ignored, (node, reason),
                "Ignored the view proposed by {node}: {reason}");
CLUSTERD_NOTICE(view_installed_already, (), "a view is already installed");
CLUSTERD_NOTICE(view_not_installed_yet, (), "it adds members to a view that is not installed");
CLUSTERD_NOTICE(view_epoch_not_next, (), "its epoch does not follow the current one");
CLUSTERD_NOTICE(replica_diverged, (index),
                "The cluster state on this node differs from that of the other members at log "
                "entry {index}. This node stops acting and will copy their state. This is a bug: "
                "please report it with the saved state.diverged");

// Why a member is demoted.
CLUSTERD_NOTICE(demoted_for_ack_timeout, (timeout),
                "its daemon has not responded to the cluster for {timeout}");
CLUSTERD_NOTICE(demoted_for_divergence, (index),
                "its cluster state differs from that of the other members at log entry {index}, "
                "and will be replaced");

// Why the daemon exits.
CLUSTERD_NOTICE(exit_stopped, (), "Stopped. The VMs on this node keep running");
CLUSTERD_NOTICE(exit_stopped_with_open_watchdog, (),
                "Stopped with an open watchdog, which will reset this node and its VMs. Start "
                "clusterd again now");
CLUSTERD_NOTICE(exit_store_failed, (error), "Cannot write the cluster state to disk: {error}");
CLUSTERD_NOTICE(exit_store_writable, (),
                "Restarting because the cluster state can be written again");
CLUSTERD_NOTICE(exit_demoted, (), "Restarting because the other members have demoted this daemon");
CLUSTERD_NOTICE(exit_hello_outdated, (),
                "Restarting because the new cluster membership is based on outdated information "
                "about this node");
CLUSTERD_NOTICE(exit_replica_diverged, (),
                "Restarting because the cluster state on this node differs from that of the "
                "other members");

}  // namespace clusterd::notice
