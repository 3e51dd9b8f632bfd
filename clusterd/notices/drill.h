// What the cluster reports about drills. ctl_drill.h has the notices of clusterctl.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(
    drill_in_progress, (vm, user),
    "A drill by {user} is in progress, with the canary {vm}. If its command was killed, "
    "repeat yours in two minutes");
CLUSTERD_NOTICE(drill_not_running, (vm),
                "The drill with the canary {vm} has ended, or another command has taken it over");
CLUSTERD_NOTICE(drill_not_due, (), "No scheduled drill is due");
CLUSTERD_NOTICE(drill_device_unknown, (node, device), "{node} is not fenced by {device}");
CLUSTERD_NOTICE(drill_device_unconfirmed, (node, device),
                "{device} is not proven, because it has not confirmed the death of {node}");
CLUSTERD_NOTICE(drill_fence_rejected, (node, reason), "The drill must not fence {node}: {reason}");
CLUSTERD_NOTICE(drill_fence_pending, (node),
                "A drill is fencing {node}, which must stay drained until that has ended");
CLUSTERD_NOTICE(drill_fence_own_node, (), "the drill runs on that node. Run it on another one");
CLUSTERD_NOTICE(drill_node_not_drained, (), "the node is not online and drained");
CLUSTERD_NOTICE(drill_node_has_vm, (vm), "{vm} may be running on it");
CLUSTERD_NOTICE(drill_node_has_work, (work), "it still has work: {work:*; }");
CLUSTERD_NOTICE(drill_other_node_absent, (node), "{node} is missing, and not confirmed dead");
CLUSTERD_NOTICE(drill_watchdog_not_armed, (), "its watchdog is not armed");

CLUSTERD_NOTICE(drill_began, (vm), "A drill has begun, with the canary {vm}");
CLUSTERD_NOTICE(drill_fences, (node, devices), "Command: fence {node} with {devices}, for a drill");
CLUSTERD_NOTICE(drill_resets, (node), "Command: let the watchdog reset {node}, for a drill");
CLUSTERD_NOTICE(drill_passed, (), "The drill has passed");
CLUSTERD_NOTICE(drill_failed, (reason), "The drill has failed: {reason}");
CLUSTERD_NOTICE(drill_ended_early, (), "The drill has ended without a result");
CLUSTERD_NOTICE(exit_for_drill, (pause),
                "Leaving the cluster for {pause}, so that a drill can test the watchdog");
CLUSTERD_NOTICE(fence_started_drill, (node, executor),
                "{executor} is fencing {node}, because its watchdog has not reset it in a drill");
CLUSTERD_NOTICE(fence_waits_for_drill, (left),
                "a drill tests its watchdog, so its fence devices wait for {left}");
CLUSTERD_NOTICE(watchdog_failed_drill, (), "it has not reset its node in a drill");
CLUSTERD_NOTICE(watchdog_did_not_fire, (),
                "the watchdog did not fire, so its node was reset in software");

CLUSTERD_NOTICE(alarm_drill_failed, (reason), "The last drill has failed: {reason}");
CLUSTERD_NOTICE(alarm_drill_overdue, (due), "The drill that was due at {due} has not run");
CLUSTERD_NOTICE(alarm_drill_abandoned, (vm, drained),
                "A drill has ended without cleaning up. Its canary {vm} may remain"
                "{drained:?, and % may be drained}");
CLUSTERD_NOTICE(alarm_device_failed_drill, (node, device, reason),
                "Fence device {device} of {node} has failed a drill: {reason}");
CLUSTERD_NOTICE(alarm_watchdog_did_not_fire, (node),
                "The watchdog of {node} did not fire, and is no longer trusted. The node was reset "
                "in software");
CLUSTERD_NOTICE(alarm_watchdog_failed_drill, (node, reason),
                "The watchdog of {node} has failed a drill, and is no longer trusted: {reason}");

}  // namespace clusterd::notice
