// Notices about cluster membership.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a new cluster cannot be created.
CLUSTERD_NOTICE(bootstrap_not_quorate, (), "This node has no quorum");
CLUSTERD_NOTICE(bootstrap_daemons_missing, (nodes),
                "Every node in corosync.conf must run clusterd; missing: {nodes}");
CLUSTERD_NOTICE(bootstrap_state_exists, (node),
                "{node} already has a cluster state; to discard it, stop clusterd there and move "
                "/var/lib/clusterd/state aside");
CLUSTERD_NOTICE(bootstrap_protected_vms_exist, (node),
                "{node} has protected VMs from an earlier cluster; when none of them runs on any "
                "node, delete the files in /var/lib/clusterd/protected there and restart clusterd");

// Why an InstallView is invalid.
CLUSTERD_NOTICE(view_sender_without_hello, (), "the sender has sent no Hello in this view");
CLUSTERD_NOTICE(view_sender_not_intact, (), "the sender has no intact state");
CLUSTERD_NOTICE(view_members_differ, (), "the members differ from the Corosync membership");
CLUSTERD_NOTICE(view_level_unsupported, (), "a synced member does not support the feature level");
CLUSTERD_NOTICE(view_epoch_unexpected, (), "the epoch does not follow the known epochs");
CLUSTERD_NOTICE(view_silent_member_not_joining, (), "a member without a Hello must be joining");
CLUSTERD_NOTICE(view_hello_not_delivered, (), "the view refers to a Hello that was not delivered");
CLUSTERD_NOTICE(view_hello_mismatch, (), "a member differs from its Hello");
CLUSTERD_NOTICE(view_member_starts_demoted, (), "a member cannot start as demoted");
CLUSTERD_NOTICE(view_synced_state_differs, (), "a member with a different state is marked synced");
CLUSTERD_NOTICE(view_better_state_exists, (), "another member has a better state");

// Why another membership entry is rejected.
CLUSTERD_NOTICE(view_not_pending, (), "the view is not waiting to be committed");
CLUSTERD_NOTICE(demote_not_member, (node), "{node} is not a member of the view");
CLUSTERD_NOTICE(leave_before_inventory, (node), "{node} has not reported its VMs yet");
CLUSTERD_NOTICE(sync_not_joining, (node), "{node} is not joining");
CLUSTERD_NOTICE(sync_machine_differs, (node), "the node id of {node} belongs to another machine");
CLUSTERD_NOTICE(demote_daemon_restarted, (node), "the daemon on {node} has restarted");
CLUSTERD_NOTICE(demote_loses_majority, (node),
                "without {node}, the synced members would not be a majority");

// History events.
CLUSTERD_NOTICE(cluster_created, (name), "Cluster {name} was created");
CLUSTERD_NOTICE(view_installed, (epoch, members, new_feature_level),
                "Members in epoch {epoch}: {members}{new_feature_level:?; feature level %}");
CLUSTERD_NOTICE(node_joined, (node), "{node} joined");
CLUSTERD_NOTICE(node_leaving, (node), "{node} is leaving; its VMs keep running");
CLUSTERD_NOTICE(node_lost, (node), "{node} was lost");
CLUSTERD_NOTICE(node_state_unwritable, (node),
                "{node} cannot write the cluster state, and only keeps its VMs running until its "
                "disk is repaired");
CLUSTERD_NOTICE(node_absent_at_cold_start, (node), "{node} has not rejoined after a cold start");
CLUSTERD_NOTICE(node_demoted, (node, reason), "{node} was demoted: {reason}");
CLUSTERD_NOTICE(node_daemon_not_started, (node),
                "{node} is in the Corosync membership, but its daemon is not running yet");
CLUSTERD_NOTICE(node_daemon_died, (node, outlook),
                "The daemon on {node} has stopped, but the node is alive: {outlook}");
CLUSTERD_NOTICE(node_daemon_died_no_fence, (node, outlook),
                "The daemon on {node} has stopped. The node is alive and will not be fenced while "
                "its guests run: {outlook}");
CLUSTERD_NOTICE(node_entered_quarantine, (node, failures),
                "{node} failed {failures} times within an hour and is quarantined; it receives VMs "
                "only if no other node has capacity");
CLUSTERD_NOTICE(node_machine_replaced, (node),
                "Another machine has joined as {node}, and the old one is not confirmed dead; it "
                "cannot take part until you run `clusterctl node confirm-dead {node}`");
CLUSTERD_NOTICE(fenced_node_rejoined, (node),
                "{node} was confirmed dead but has rejoined without a reboot; it will destroy "
                "its local VM copies and then rejoin");

}  // namespace clusterd::notice
