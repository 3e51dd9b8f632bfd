// Notices of `clusterctl mirror`.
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

}  // namespace clusterd::notice
