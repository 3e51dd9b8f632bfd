// Notices about the copies of mirrored disks, and about the commands that change them.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(mirror_unknown, (mirror), "unknown mirror \"{mirror}\"");

// Why a copy cannot be used.
CLUSTERD_NOTICE(mirror_copy_missing, (mirror, node), "{node} has no copy of the mirror {mirror}");
CLUSTERD_NOTICE(mirror_undecided, (mirror),
                "it is not known yet which copies of the mirror {mirror} are current");
CLUSTERD_NOTICE(mirror_copy_creating, (mirror, node),
                "the copy of {mirror} on {node} is being created");
CLUSTERD_NOTICE(mirror_copy_stale, (mirror, node, since),
                "the copy of {mirror} on {node} is stale{since:? (since %)}");
CLUSTERD_NOTICE(mirror_copy_unreported, (mirror, node),
                "{node} has not reported the state of its copy of {mirror}");
CLUSTERD_NOTICE(mirror_copy_unconfirmed, (mirror, node, peer),
                "the copy of {mirror} on {node} has not been compared with the one on {peer} since "
                "it was attached. If that one is lost, run `clusterctl mirror accept {mirror} "
                "{node}`");
CLUSTERD_NOTICE(mirror_copy_unchosen, (mirror),
                "the copies of {mirror} differ, and DRBD would overwrite one if they connected. "
                "Choose the copy to continue with: `clusterctl mirror accept {mirror} NODE`");
CLUSTERD_NOTICE(mirror_copy_hung, (mirror, node),
                "the disk with the copy of {mirror} on {node} does not respond");
CLUSTERD_NOTICE(mirror_copy_unverified, (mirror, node),
                "the copy of {mirror} on {node} may have been rolled back while it was detached. "
                "It is used after a verification, which needs the other copy, or after "
                "`clusterctl mirror accept {mirror} {node}`");
CLUSTERD_NOTICE(
    mirror_copy_suspect, (mirror, node),
    "the copy of {mirror} on {node} may have been rolled back, because it differs since "
    "it was attached. Overwrite one copy with `clusterctl mirror resync {mirror} NODE`");
CLUSTERD_NOTICE(mirror_copy_leaving, (mirror, node, peer),
                "the copy of {mirror} on {node} is being moved, which continues when {peer} alone "
                "uses the mirror");
CLUSTERD_NOTICE(mirror_copy_not_up_to_date, (mirror, node, disk),
                "DRBD reports the copy of {mirror} on {node} as {disk}");
CLUSTERD_NOTICE(mirror_not_connected, (mirror), "the copies of {mirror} are not connected");
CLUSTERD_NOTICE(mirror_not_promoted, (mirror, node),
                "the mirror {mirror} is not primary on {node}");
CLUSTERD_NOTICE(mirror_writes_held, (node), "DRBD holds the I/O of a mirrored disk on {node}");

// What an operator must repair.
CLUSTERD_NOTICE(mirror_node_problem, (mirror, node, error),
                "{node} cannot use its copy of {mirror}: {error}");
CLUSTERD_NOTICE(mirror_action_failed, (mirror, node, action, error),
                "the action `{action}` on the copy of {mirror} on {node} has failed: {error}");
CLUSTERD_NOTICE(mirror_connection_refused, (mirror, node),
                "DRBD keeps refusing the connection of {mirror} on {node}. The kernel log gives "
                "the reason. If DRBD rejects the data of the stale copy, and you do not need it, "
                "run `clusterctl mirror resync`");
CLUSTERD_NOTICE(mirror_disk_failed, (mirror, node),
                "the disk with the copy of {mirror} on {node} is detached. If it has failed, "
                "replace it, or run `clusterctl mirror move`");
CLUSTERD_NOTICE(mirror_volume_missing, (mirror, node),
                "the volume of {mirror} does not exist on {node}");
CLUSTERD_NOTICE(mirror_metadata_missing, (mirror, node),
                "the volume of {mirror} on {node} has no DRBD metadata. To overwrite it with the "
                "other copy, run `clusterctl mirror resync {mirror} {node}`");
CLUSTERD_NOTICE(mirror_volume_exchanged, (mirror, node),
                "the volume of {mirror} on {node} is not the one that the mirror has last used, or "
                "has been rolled back. Put the right disk back, or run the VM on the other copy "
                "and then `clusterctl "
                "mirror resync {mirror} {node}`");
CLUSTERD_NOTICE(mirror_volume_too_small, (mirror, node, capacity, size),
                "the volume of {mirror} on {node} holds {capacity}, but the mirror needs {size}. "
                "Enlarge the volume");
CLUSTERD_NOTICE(mirror_sectors_differ, (mirror, node, size, peer, peer_size),
                "the disk for {mirror} has {size}-byte sectors on {node}, but {peer_size}-byte "
                "sectors on {peer}, so DRBD can lose writes. Use disks with the same logical "
                "sector size");
CLUSTERD_NOTICE(
    mirror_promoted_by_hand, (mirror, node),
    "the copy of {mirror} on {node} is primary, although clusterd has not assigned that "
    "role. Stop the programs that use it, and run `drbdadm secondary {mirror}` there");
CLUSTERD_NOTICE(mirror_split_brain, (mirror),
                "DRBD reports a split brain of {mirror}. Choose the copy to keep with `clusterctl "
                "mirror accept {mirror} NODE`");
CLUSTERD_NOTICE(
    mirror_copy_diverged, (mirror, node),
    "the copy of {mirror} on {node} stays disconnected, because it may have writes of its own or "
    "is on a former volume. Discard it with `clusterctl mirror resync {mirror} {node}`. Only if "
    "it has the better data, stop the VM and run `clusterctl mirror accept {mirror} {node}`");

// History events and the results of tasks.
CLUSTERD_NOTICE(mirror_became_stale, (mirror, node), "The copy of {mirror} on {node} is now stale");
CLUSTERD_NOTICE(mirror_became_diverged, (mirror, node),
                "The copy of {mirror} on {node} has diverged, after a split brain, a manual "
                "promotion or an exchange or rollback of its disk");
CLUSTERD_NOTICE(mirror_volumes_reused, (mirror),
                "The mirror {mirror} continues with the data of its existing volumes");
CLUSTERD_NOTICE(mirror_became_redundant, (mirror), "Both copies of {mirror} are current");
CLUSTERD_NOTICE(mirror_copy_accepted, (mirror, node, since),
                "Accepted the copy of {mirror} on {node}{since:?, which lacks the writes since %}");
CLUSTERD_NOTICE(mirror_copy_discarded, (mirror, node),
                "Discarded the copy of {mirror} on {node}. It will be resynchronized in full");
CLUSTERD_NOTICE(mirror_resync_interrupted, (mirror),
                "The resynchronization of {mirror} was interrupted. It continues when both copies "
                "are connected");
CLUSTERD_NOTICE(mirror_verify_started, (mirror), "Verifying the copies of {mirror}");
CLUSTERD_NOTICE(mirror_verify_interrupted, (mirror, reason),
                "The verification of {mirror} was interrupted{reason:?: %}");
CLUSTERD_NOTICE(mirror_copies_identical, (mirror), "The copies of {mirror} are identical");
CLUSTERD_NOTICE(mirror_copies_differ, (mirror, bytes),
                "The copies of {mirror} differ in {bytes}. Overwrite one of them with `clusterctl "
                "mirror resync {mirror} NODE`");

// Rejections of commands.
CLUSTERD_NOTICE(mirror_verify_running, (mirror), "{mirror} is already being verified");
CLUSTERD_NOTICE(mirror_not_redundant, (mirror),
                "{mirror} can be verified only while both copies are current and connected");
CLUSTERD_NOTICE(mirror_accept_needless, (mirror, node),
                "the copy of {mirror} on {node} is current, so no copy needs to be accepted");
CLUSTERD_NOTICE(mirror_accept_unreadable, (mirror, node, disk),
                "the copy of {mirror} on {node} is {disk}, so it holds no usable data. Bring the "
                "other copy back, or restore a backup to a new mirror");
CLUSTERD_NOTICE(
    mirror_peer_unconfirmed, (mirror, node),
    "{node} may still be writing to its copy of {mirror}. Wait until it has rejoined, or "
    "run `clusterctl node fence {node}`");
CLUSTERD_NOTICE(
    mirror_accept_replica, (mirror, site),
    "{mirror} is a replica of a disk at {site}, whose recovery points do not fit a stale copy. "
    "It can be replicated again only while that site is reachable and has the VM. Otherwise bring "
    "the other copy back, or unpair the sites and delete the recovery plan first");
CLUSTERD_NOTICE(mirror_copy_in_use, (mirror, node, vm),
                "{vm} may be using the copy of {mirror} on {node}. Stop or migrate it first");
CLUSTERD_NOTICE(mirror_no_source, (mirror, reason),
                "a copy of {mirror} can be discarded only while the other one is usable: {reason}");

}  // namespace clusterd::notice
