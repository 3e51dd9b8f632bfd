// Notices about the release of a dead boot's NFS locks.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// History events.
CLUSTERD_NOTICE(nfs_owner_released, (node, server, by),
                "{by} has released the locks of the dead boot of {node} on the NFS server "
                "{server}");
CLUSTERD_NOTICE(nfs_owner_kept, (node),
                "The NFS locks of {node} are left to expire, because only an operator has "
                "confirmed its death");

// Forecasts.
CLUSTERD_NOTICE(nfs_locks_released, (node, server),
                "After a failure of {node}, its locks on the NFS server {server} are released as "
                "soon as it is fenced");
CLUSTERD_NOTICE(nfs_locks_released_untried, (node, server),
                "After a failure of {node}, the NFS server {server} is asked to release its locks. "
                "The predicted downtime includes the lease until a fence or a drill has shown that "
                "the server accepts");
CLUSTERD_NOTICE(nfs_locks_expire, (node, server, lease, reason),
                "After a failure of {node}, its locks on the NFS server {server} remain for the "
                "lease of {lease}: {reason}");
CLUSTERD_NOTICE(nfs_locks_expire_unreported, (node, lease),
                "After a failure of {node}, its NFS locks remain for the lease of {lease}. A "
                "release needs the server's address, and all nodes to be upgraded");

// Why a release cannot work.
CLUSTERD_NOTICE(nfs_mount_unknown, (), "the node has not reported this mount");
CLUSTERD_NOTICE(nfs_usual_owner, (),
                "this boot has no NFS client owner of its own, which takes a reboot");
CLUSTERD_NOTICE(nfs_version_too_old, (), "a release needs NFS 4.1 or later");
CLUSTERD_NOTICE(nfs_security_unsupported, (), "a release does not work with Kerberos or TLS");
CLUSTERD_NOTICE(nfs_transport_unsupported, (), "a release needs TCP");
CLUSTERD_NOTICE(nfs_server_refuses, (status), "the server has refused a release ({status})");
CLUSTERD_NOTICE(nfs_release_pending, (status), "an earlier release still fails ({status})");
CLUSTERD_NOTICE(nfs_no_survivor, (), "no other node mounts from this address");

// Alarms.
CLUSTERD_NOTICE(nfs_release_refused, (server, status),
                "The NFS server {server} has refused to release the locks of a dead node "
                "({status}), so a failover waits for its lease. Shorten the lease on the server");
CLUSTERD_NOTICE(nfs_release_failed, (node, server, status),
                "The locks of the dead boot of {node} on the NFS server {server} have not been "
                "released ({status}). VMs wait for them until the lease ends, and the release is "
                "repeated");

}  // namespace clusterd::notice
