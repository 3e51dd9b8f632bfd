// Notices about mirrors in the status: reasons, alarms and the details of tasks.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a mirror is not healthy.
CLUSTERD_NOTICE(mirror_state_not_synced, (),
                "the reporting node is not synced, so its record of the copies may be outdated");
CLUSTERD_NOTICE(mirror_state_unreported, (node), "there is no current report from {node}");
CLUSTERD_NOTICE(mirror_state_awaits_nodes, (nodes),
                "one of its nodes ({nodes}) is not in corosync.conf");
CLUSTERD_NOTICE(mirror_state_unavailable, (reasons), "{reasons:*; }");
CLUSTERD_NOTICE(mirror_state_uncompared, (mirror, node, peer),
                "the copy on {node} is not connected to the one on {peer}, which may be newer. If "
                "that one is lost, run `clusterctl mirror accept {mirror} {node}`");
CLUSTERD_NOTICE(
    mirror_state_no_data, (node, peer),
    "the guest's I/O hangs, because {node} can use neither its own copy nor the one on {peer}");
CLUSTERD_NOTICE(mirror_state_copy_down, (node), "{node} has a current copy, but is down");
CLUSTERD_NOTICE(mirror_state_suspended, (node, peer),
                "DRBD on {node} has lost {peer}, and holds all I/O until it may continue alone");
CLUSTERD_NOTICE(mirror_state_unconfigured, (node),
                "DRBD on {node} does not use the settings of clusterd yet");
CLUSTERD_NOTICE(mirror_state_disconnected, (reason),
                "{reason}, and DRBD is not connected although both nodes are up");
CLUSTERD_NOTICE(mirror_state_differing, (bytes), "a verification has found {bytes} that differ");
CLUSTERD_NOTICE(mirror_state_kept_apart, (reason, bytes),
                "{reason}. It is not resynchronized until you choose a copy, because a "
                "verification has found {bytes} that differ");
CLUSTERD_NOTICE(mirror_state_explained, (mirror, state, reason),
                "Mirror {mirror} has the state {state}: {reason}");

CLUSTERD_NOTICE(alarm_mirror_unavailable, (mirror, vm, node, reason),
                "Mirror {mirror}{vm:? of %} is unavailable{node:? (copy on %)}: {reason}");
CLUSTERD_NOTICE(alarm_mirror_suspended, (mirror, vm, node, reason),
                "Mirror {mirror}{vm:? of %} is suspended{node:? (copy on %)}: {reason}");
CLUSTERD_NOTICE(alarm_mirror_split_brain, (mirror, vm, reason),
                "Mirror {mirror}{vm:? of %} cannot be used: {reason}");
CLUSTERD_NOTICE(
    alarm_mirror_degraded, (mirror, vm, node, reason),
    "Mirror {mirror}{vm:? of %} is not protected by a second copy{node:? (copy on %)}: {reason}");
CLUSTERD_NOTICE(alarm_mirror_diverged, (mirror, vm, node, reason),
                "Mirror {mirror}{vm:? of %} has diverged on {node}: {reason}");
CLUSTERD_NOTICE(alarm_mirror_problem, (mirror, vm, node, reason),
                "Mirror {mirror}{vm:? of %} needs a repair on {node}: {reason}");
CLUSTERD_NOTICE(alarm_mirror_differing, (mirror, vm, bytes),
                "The copies of mirror {mirror}{vm:? of %} differ in {bytes}. Overwrite one of them "
                "with `clusterctl mirror resync {mirror} NODE`");
CLUSTERD_NOTICE(alarm_mirror_uncompared, (mirror, vm),
                "The copies of mirror {mirror}{vm:? of %} may differ, because the history of a "
                "copy is unknown. No VM starts on or fails over to a copy that may have been "
                "rolled back. Unless a verification is running, run "
                "`clusterctl mirror verify {mirror}`");
CLUSTERD_NOTICE(alarm_mirror_unverified, (mirror, vm, age),
                "No verification of mirror {mirror}{vm:? of %} has completed for {age}. Run "
                "`clusterctl mirror verify {mirror}`");

CLUSTERD_NOTICE(mirror_task_resyncing, (mirror, node, done, total),
                "the copy of {mirror} on {node} is being resynchronized ({done} of {total})");
CLUSTERD_NOTICE(mirror_task_verifying, (mirror, done, total),
                "the copies of {mirror} are being compared ({done} of {total})");
CLUSTERD_NOTICE(mirror_task_cancelled, (mirror), "The verification of {mirror} was cancelled");
CLUSTERD_NOTICE(mirror_task_needed, (mirror),
                "The resynchronization of {mirror} cannot be cancelled, because its target is "
                "unusable until it ends");

}  // namespace clusterd::notice
