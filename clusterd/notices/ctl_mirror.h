// Notices of `clusterctl mirror` and `clusterctl vm create --mirrored`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Confirmations and results ----

CLUSTERD_NOTICE(ctl_mirror_accept_stale, (mirror, node, since, age),
                "The copy of {mirror} on {node} has been stale since {since}. It is {age} old, and "
                "accepting it gives up all later writes");
CLUSTERD_NOTICE(ctl_mirror_accept_undated, (mirror, node),
                "The age of the copy of {mirror} on {node} is not known. Accepting it gives up any "
                "writes that only the other copy has");
CLUSTERD_NOTICE(ctl_mirror_resync_warning, (mirror, node),
                "All data in the copy of {mirror} on {node} will be overwritten. The mirror has "
                "only one copy until the resynchronization ends");
CLUSTERD_NOTICE(ctl_mirror_moved, (mirror),
                "Update {mirror} in your files, or the next `apply` moves the copy back. "
                "`clusterctl wait mirror {mirror}` waits for the new copy");
CLUSTERD_NOTICE(ctl_mirror_has_copy, (mirror, node), "{node} already has a copy of {mirror}");
CLUSTERD_NOTICE(ctl_mirror_none, (), "No mirror is declared");
CLUSTERD_NOTICE(ctl_mirror_declared, (mirror), "The mirror {mirror} is already declared");

// ---- Why a DRBD resource cannot be adopted ----

CLUSTERD_NOTICE(
    drbd_dump_failed, (error),
    "cannot read DRBD's configuration{error:?: %}. Check the output of `drbdadm dump-xml`");
CLUSTERD_NOTICE(drbd_resource_unknown, (resource),
                "DRBD's configuration has no resource \"{resource}\"");
CLUSTERD_NOTICE(
    drbd_host_unknown, (resource, host),
    "the host \"{host}\" of the DRBD resource {resource} is not a node. Save the output of "
    "`drbdadm dump-xml`, put the node's name there, and pass the file with --drbd");
CLUSTERD_NOTICE(drbd_needs_two_hosts, (resource),
                "the DRBD resource {resource} must connect exactly two hosts over TCP, without a "
                "proxy or stacking");
CLUSTERD_NOTICE(drbd_needs_one_volume, (resource),
                "the DRBD resource {resource} must have only volume 0, with a disk on both hosts, "
                "and metadata without an index");
CLUSTERD_NOTICE(
    drbd_numbers_differ, (resource),
    "the DRBD resource {resource} must have the same minor and the same port on both hosts");

// ---- vm create --mirrored ----

CLUSTERD_NOTICE(create_mirrored_needs_new_disks, (),
                "--mirrored needs at least one new disk, and cannot use a disk in place. Use "
                "--image PATH or --disk SIZE");
CLUSTERD_NOTICE(create_mirror_node_unusable, (node),
                "{node} cannot get a copy of the disks. It must be online, not be drained, and be "
                "declared with `mirroring`");
CLUSTERD_NOTICE(create_mirror_needs_peer, (node),
                "The second copy needs a node other than {node} that is online and is declared "
                "with `mirroring`");
CLUSTERD_NOTICE(create_mirror_taken, (mirror),
                "The mirror {mirror} already exists with a VM, another size or other nodes. Delete "
                "it, or choose another name for the VM");
CLUSTERD_NOTICE(create_mirrors_changed, (),
                "Another command has changed the declared mirrors meanwhile. Repeat this one");
CLUSTERD_NOTICE(create_mirror_elsewhere, (mirror, node),
                "The mirror {mirror} is primary on {node}. Repeat the command there");
CLUSTERD_NOTICE(
    create_mirror_has_data, (mirror, device),
    "The mirror {mirror} contains data, and was not overwritten. Choose another name for the VM. "
    "If you no longer need the data, erase it with `blkdiscard --force --zeroout {device}`");
CLUSTERD_NOTICE(create_seed_too_large, (limit),
                "With --mirrored, the cloud-init data must fit in {limit}");
CLUSTERD_NOTICE(create_mirrors_kept, (mirrors),
                "These mirrors stay declared: {mirrors}. Repeat the command to use them, or remove "
                "them with `clusterctl delete mirror`");
CLUSTERD_NOTICE(
    create_mirrors_syncing, (vm),
    "{vm} is protected once its second copy is complete. `clusterctl wait mirror` waits for that");
CLUSTERD_NOTICE(create_iso_not_mirrored, (path),
                "{path} is not mirrored. On a node that lacks the file, the VM has an empty drive");

}  // namespace clusterd::notice
