// Notices about the daemon process and its control socket.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Rejections of local clients.
CLUSTERD_NOTICE(control_too_many_connections, (uid),
                "clusterd has too many connections from uid {uid} or from users with the same "
                "permissions. Try again later");
CLUSTERD_NOTICE(control_buffers_full, (),
                "clusterd is buffering too much data for other large requests. Try again later");
CLUSTERD_NOTICE(control_protocol_mismatch, (),
                "The request does not use this daemon's control protocol. Use the clusterctl of "
                "the same release");
CLUSTERD_NOTICE(control_descriptor_passed, (),
                "The request has file descriptors attached, which the daemon does not accept");
CLUSTERD_NOTICE(control_request_undecodable, (),
                "The request cannot be decoded. Use the clusterctl of the same release");
CLUSTERD_NOTICE(control_request_too_large, (limit, uid, group),
                "The request exceeds the limit of {limit} for uid {uid}. Only root and members of "
                "the group {group} may send a configuration");
CLUSTERD_NOTICE(control_request_invalid, (problem), "Invalid request: {problem}");
CLUSTERD_NOTICE(control_reply_too_large, (limit),
                "The reply exceeds the limit of {limit}. Request less data");
CLUSTERD_NOTICE(control_too_many_commands, (),
                "clusterd rejected the command because too many commands are waiting. Try again "
                "later");
CLUSTERD_NOTICE(control_outbox_full, (),
                "clusterd rejected the command because too many messages are waiting for "
                "Corosync. Try again later");
CLUSTERD_NOTICE(control_too_many_host_queries, (),
                "clusterd has too many libvirt and disk queries in progress. Try again later");

// Why a local client was disconnected.
CLUSTERD_NOTICE(control_request_timeout, (), "The client did not send a complete request in time");
CLUSTERD_NOTICE(control_reply_timeout, (), "The client did not read its reply in time");
CLUSTERD_NOTICE(control_too_many_unread_replies, (), "Too many replies are waiting to be read");

// An alarm. `setting` is the key in clusterd.yaml that holds the address.
CLUSTERD_NOTICE(http_listen_failed, (setting, cause),
                "This node is not serving {setting}: {cause}. clusterd will keep trying. Stop the "
                "process that uses the port (`ss -ltnp`), or change {setting} in clusterd.yaml");
CLUSTERD_NOTICE(alarm_libvirt_unresponsive, (node), "libvirt does not respond on {node}");
CLUSTERD_NOTICE(alarm_link_down, (link, node),
                "Corosync link {link} from this node to {node} is down");
CLUSTERD_NOTICE(
    alarm_pacemaker_running, (),
    "Pacemaker is running on this node. It can start a second copy of a VM and fence "
    "nodes. Put it in maintenance mode, so that it leaves the VMs running, and then run "
    "`systemctl mask --now pacemaker`");

CLUSTERD_NOTICE(alarm_state_disk_full, (directory),
                "The file system of {directory} on this node is full. clusterd has paused its "
                "recording and its history archive, and cannot recover VMs once its reserved space "
                "is used up. Free some space now");

}  // namespace clusterd::notice
