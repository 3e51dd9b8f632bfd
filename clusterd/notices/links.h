// Notices about the quality of the Corosync links. Each daemon raises these alarms for itself.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(alarm_link_degraded, (link, node, problem),
                "Corosync link {link} to {node} {problem}. Check the cables and the switch ports");
CLUSTERD_NOTICE(link_loses_packets, (percent), "loses {percent}% of its packets");
CLUSTERD_NOTICE(link_delays_packets, (), "delays its packets");
CLUSTERD_NOTICE(link_drops_small_packets, (size), "drops even packets of {size} bytes");
CLUSTERD_NOTICE(link_drops_large_packets, (size), "drops packets of more than {size} bytes");
CLUSTERD_NOTICE(alarm_link_severed, (node, peer),
                "{node} and {peer} cannot reach each other on any Corosync link, so only one of "
                "them can stay in the cluster. Check the switches and firewalls between them");
CLUSTERD_NOTICE(alarm_probe_port_flooded, (port, link),
                "UDP port {port} of Corosync link {link} is being flooded with foreign packets. "
                "Find the sender, and stop it");
CLUSTERD_NOTICE(alarm_left_ring, (),
                "This node has left the cluster, because its faulty links disturbed the other "
                "nodes. It rejoins when a link has been repaired");
CLUSTERD_NOTICE(alarm_link_control_failed, (error),
                "This node cannot move Corosync's traffic off a faulty link: {error}");
CLUSTERD_NOTICE(alarm_link_unmeasured, (node, port),
                "The links to {node} cannot be measured, because it does not reply to probes. "
                "Allow UDP port {port} in the firewalls");
CLUSTERD_NOTICE(
    alarm_satellite_probe_unanswered, (node, address, port),
    "The satellite {node} does not reply to this node's probes at {address}, and could "
    "be fenced if its other paths fail. Check that link, clusterd-beacon on {node}, and "
    "that the firewalls allow UDP port {port}");
CLUSTERD_NOTICE(alarm_satellite_links_failed, (error),
                "This node cannot maintain its links to satellites or voters: {error}");

}  // namespace clusterd::notice
