// Notices about satellites.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a listed satellite cannot be added.
CLUSTERD_NOTICE(satellite_not_added, (node, reason), "Cannot add the satellite {node}: {reason}");
CLUSTERD_NOTICE(satellite_id_in_use, (id, owner), "the node id {id} belongs to {owner}");
CLUSTERD_NOTICE(satellite_name_in_use, (), "another node has this name");
CLUSTERD_NOTICE(satellite_needs_voters, (),
                "satellites need at least three voters and no quorum device");
CLUSTERD_NOTICE(satellite_limit_reached, (limit), "a cluster has at most {limit} nodes");
CLUSTERD_NOTICE(satellite_with_recovery_plans, (),
                "a cluster cannot have both satellites and recovery plans");

// Why a satellite cannot attach, or why one of its messages is rejected.
CLUSTERD_NOTICE(satellite_unknown, (id), "node {id} is not a satellite of this cluster");
CLUSTERD_NOTICE(satellite_of_other_cluster, (cluster),
                "this satellite has the state of another cluster ({cluster})");
CLUSTERD_NOTICE(satellite_ahead_of_voters, (own, theirs),
                "this satellite has followed epoch {own}, but the voters are only in epoch "
                "{theirs}; their state may have been restored from an old copy");
CLUSTERD_NOTICE(attachment_outdated, (node), "{node} has attached again or was detached");
CLUSTERD_NOTICE(message_not_for_satellites, (node),
                "{node} is a satellite, and must not send this message");
CLUSTERD_NOTICE(node_not_voter, (node), "{node} is a satellite, and only a voter can do this");

// What a satellite cannot do.
CLUSTERD_NOTICE(satellite_takes_no_commands, (),
                "This node is a satellite. Run the command on a voter");
CLUSTERD_NOTICE(satellite_cannot_mirror, (node), "{node} is a satellite, and cannot have mirrors");
CLUSTERD_NOTICE(bootstrap_satellites_listed, (),
                "This node lists satellites, which may run VMs of an earlier cluster; remove them "
                "from the list, and add them again to the new cluster");

// The link between a satellite and its relay.
CLUSTERD_NOTICE(waiting_for_relay, (reason), "This satellite has no relay: {reason}");
CLUSTERD_NOTICE(relay_link_closed, (), "the connection to the last voter was closed");
CLUSTERD_NOTICE(relay_not_responding, (timeout), "the last voter did not respond for {timeout}");
CLUSTERD_NOTICE(relay_not_serving, (), "the last voter is not synced, or has no quorum");
CLUSTERD_NOTICE(relay_sent_invalid, (problem), "the last voter sent invalid data: {problem}");
CLUSTERD_NOTICE(satellite_not_admitted, (),
                "this boot is attached, but cannot receive the state; `clusterctl status` on a "
                "voter shows why");
CLUSTERD_NOTICE(satellite_link_closed, (node, reason), "Closed the link to {node}: {reason}");
CLUSTERD_NOTICE(satellite_too_slow, (), "it does not keep up with the log");
CLUSTERD_NOTICE(satellite_floods, (), "it sends more messages than the group can deliver");
CLUSTERD_NOTICE(satellite_sent_invalid, (problem), "it sent invalid data: {problem}");
CLUSTERD_NOTICE(exit_disk_too_slow, (timeout),
                "Restarting because the state could not be written to disk within {timeout}");
CLUSTERD_NOTICE(exit_history_discarded, (),
                "The voters have discarded the log entries that this satellite has applied. "
                "Restarting to receive their state");

// History events, and reasons in the status.
CLUSTERD_NOTICE(satellite_added, (node), "The satellite {node} was added");
CLUSTERD_NOTICE(satellite_removed, (node), "The satellite {node} was removed");
CLUSTERD_NOTICE(
    satellite_detached, (node),
    "The satellite {node} is no longer attached to a voter; any VMs on it keep running");
CLUSTERD_NOTICE(satellite_not_attached_yet, (node),
                "The satellite {node} responds, but its daemon has not attached to a voter yet");
CLUSTERD_NOTICE(satellite_never_seen, (),
                "the satellite has never attached; start clusterd there, or remove it from "
                "corosync.conf");
CLUSTERD_NOTICE(satellite_suspect, (),
                "the satellite has stopped responding, and receives no VMs until it responds");
CLUSTERD_NOTICE(excluded_suspect, (), "does not respond to the voters");
CLUSTERD_NOTICE(fence_too_many_satellites_lost, (lost, limit, domains),
                "{lost} satellites{domains:? in %} do not respond, which suggests a network "
                "failure; fencing resumes when at most {limit} remain");

// Alarms of one daemon.
CLUSTERD_NOTICE(alarm_satellite_not_added, (node, reason),
                "This node lists the satellite {node}, which cannot be added: {reason}");
CLUSTERD_NOTICE(alarm_satellite_listing_differs, (node, addresses, name, listed),
                "The satellite {node} has the addresses {addresses}, but this node lists it as "
                "{name} with {listed}. Restore the entry, or remove the node and add it again");
CLUSTERD_NOTICE(alarm_satellite_without_relay, (reason),
                "{reason}. Its VMs keep running, but are not restarted if they fail");

}  // namespace clusterd::notice
