// Notices about fencing.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a power operation or a confirmation of death is rejected.
CLUSTERD_NOTICE(power_operation_in_progress, (node),
                "another power operation on {node} is in progress");
CLUSTERD_NOTICE(power_executor_is_target, (node), "{node} cannot change its own power state");
CLUSTERD_NOTICE(power_target_is_member, (node), "{node} is a cluster member");
CLUSTERD_NOTICE(power_target_rebooted, (node), "{node} has rebooted since the query was planned");
CLUSTERD_NOTICE(power_on_not_due, (node), "{node} is not due to be powered on");
CLUSTERD_NOTICE(fence_target_in_ring, (node), "{node} is alive in the Corosync membership");
CLUSTERD_NOTICE(fence_target_not_lost, (node), "{node} is not lost, or has rebooted");
CLUSTERD_NOTICE(fence_target_left_ring, (node), "{node} has already left the Corosync membership");
CLUSTERD_NOTICE(fence_daemon_may_return, (node), "the daemon on {node} still has time to return");
CLUSTERD_NOTICE(precheck_without_devices, (node), "the power pre-check of {node} names no device");
CLUSTERD_NOTICE(
    precheck_device_cuts_late, (node),
    "A fence device of {node} reports \"off\" before it cuts the power, so only a fence "
    "can confirm the death");
CLUSTERD_NOTICE(precheck_level_unknown, (node),
                "the power pre-check does not match a fencing level of {node}");
CLUSTERD_NOTICE(precheck_outdated, (node, device),
                "{device} was queried after the power pre-check, while {node} was a member");
CLUSTERD_NOTICE(boot_not_confirmed_dead, (node), "{node} is not confirmed dead, or has rebooted");

// Why a lost node is not confirmed dead yet.
CLUSTERD_NOTICE(fence_target_replaced, (node),
                "another machine has joined as {node}; when the old machine is off, run "
                "`clusterctl node confirm-dead {node}`");
CLUSTERD_NOTICE(fence_needs_operator, (node), "{node} has no fence device");
CLUSTERD_NOTICE(fence_result_ambiguous, (node),
                "another node failed while {node} was being fenced and may have been powered off "
                "instead");
CLUSTERD_NOTICE(fence_cancelled_by_operator, (node),
                "an operator cancelled fencing; to continue, run `clusterctl node fence {node}`");
CLUSTERD_NOTICE(fence_spares_quorum_node, (node),
                "{node} is a quorum node, so it needs no fence; repair it, because its vote is "
                "missing");
CLUSTERD_NOTICE(fence_not_needed, (node),
                "{node} has no VMs, so it is not fenced automatically; repair it, or run "
                "`clusterctl node fence {node}`");
CLUSTERD_NOTICE(fence_in_progress, (executor, last_failure),
                "fencing is in progress on {executor}{last_failure:?; last failure: %}");
CLUSTERD_NOTICE(fence_waits_for_daemon, (remaining),
                "the node has rejoined the Corosync membership without its daemon and will be "
                "fenced in {remaining}");
CLUSTERD_NOTICE(fence_waits_for_boot, (remaining),
                "the node may still be booting and will be fenced in {remaining} "
                "(cluster.fencing.startup_wait)");
CLUSTERD_NOTICE(fence_waits_for_priority, (remaining),
                "the node has precedence in a fence race and will be fenced in {remaining} "
                "(cluster.fencing.priority_delay)");
CLUSTERD_NOTICE(fence_attempt_pending, (attempt), "fencing attempt {attempt} is pending");
CLUSTERD_NOTICE(fence_wait_after_failure, (wait, last_failure),
                "{wait}; last failure: {last_failure}");
CLUSTERD_NOTICE(fence_wait_confirm_dead, (wait, node),
                "{wait}; if you have verified that {node} is off, run `clusterctl node "
                "confirm-dead {node}`");
// The same in an alarm, whose advice has the command.
CLUSTERD_NOTICE(fence_wait_for_operator, (wait), "{wait}; an operator can end the wait");
CLUSTERD_NOTICE(fence_wait_override, (wait, node),
                "{wait}; to override this, run `clusterctl node fence {node}`");
CLUSTERD_NOTICE(rejoin_wait, (remaining),
                "it has {remaining} left to rejoin (cluster.timers.rejoin_timeout)");
CLUSTERD_NOTICE(rejoin_wait_powered_on, (wait, node),
                "{wait}; its fence device reports \"on\"; if it is not going to rejoin, run "
                "`clusterctl node fence {node} --force`");
CLUSTERD_NOTICE(fence_wait_with_watchdog, (fence, watchdog), "{fence}; otherwise {watchdog}");
CLUSTERD_NOTICE(fence_wait_blocks_others, (wait, node, others),
                "{wait}; the fence of {others} may have powered off {node} instead, so the VMs of "
                "{others} wait too; unless a fence device of {node} confirms its death, also "
                "verify that {others} is off, and run `clusterctl node confirm-dead` for it");
CLUSTERD_NOTICE(fence_wait_node_isolated, (heartbeat, wait),
                "isolated but alive: {heartbeat}; {wait}");

// Why a fence did not confirm that the node is dead.
CLUSTERD_NOTICE(fence_off_not_reported, (), "the fence devices did not report \"off\"");
CLUSTERD_NOTICE(fence_executor_lost, (executor),
                "{executor}, which was operating the fence devices, became unavailable");
CLUSTERD_NOTICE(fence_off_unverified, (node, device),
                "{device} reports \"off\" but has not reported \"on\" since {node} booted");
CLUSTERD_NOTICE(fence_off_untrusted, (node, device),
                "{device} reports \"off\", but it also did so while {node} was in the Corosync "
                "membership");
CLUSTERD_NOTICE(fence_off_but_in_ring, (node, devices),
                "{devices} reported \"off\", but {node} is still in the Corosync membership");
CLUSTERD_NOTICE(fence_off_may_be_suspended, (node),
                "\"off\" may mean that {node} is suspended and will resume its VMs; run "
                "`clusterctl doctor` there to see how to disable suspend");
CLUSTERD_NOTICE(fence_off_ambiguous, (),
                "\"off\" may refer to another node that failed during fencing");
CLUSTERD_NOTICE(fence_off_awaits_other_node, (other),
                "\"off\" may refer to {other}, which was lost during fencing and must be "
                "confirmed dead first");

// Why a device that responds does not count.
CLUSTERD_NOTICE(device_of_other_host, (device, other),
                "{device} is the BMC of {other}, and is not used; correct its address");
CLUSTERD_NOTICE(device_has_several_systems, (device, node),
                "{device} controls several Redfish systems, and is not used because none is known "
                "to be {node}; set its option systems_uri");
CLUSTERD_NOTICE(device_account_read_only, (device),
                "the account of {device} may not switch the power; give it the role Operator");
CLUSTERD_NOTICE(alarm_device_unusable, (device, node, reason),
                "Fence device {device} cannot fence {node}: {reason}");

// How a death was confirmed.
CLUSTERD_NOTICE(death_by_fence, (devices, executor), "{devices} reported \"off\" to {executor}");
CLUSTERD_NOTICE(death_by_precheck, (devices, executor),
                "{devices} twice reported \"off\" to {executor} as soon as the node fell silent, "
                "so no fence was needed");
CLUSTERD_NOTICE(death_by_status, (devices),
                "{devices} twice reported \"off\", so no fence was needed");
CLUSTERD_NOTICE(death_by_watchdog, (wait, members),
                "its watchdog reset is confirmed by {members} after {wait} without contact");
CLUSTERD_NOTICE(death_by_reboot, (), "the machine has rebooted");

// History events.
CLUSTERD_NOTICE(fence_started, (node, executor), "{executor} is fencing {node}");
CLUSTERD_NOTICE(fence_started_daemon_down, (node, executor),
                "{executor} is fencing {node} because its daemon did not return "
                "(cluster.on_daemon_death)");
CLUSTERD_NOTICE(fence_failed_will_retry, (node, reason),
                "Fencing of {node} failed: {reason}. Its VMs are not recovered yet, and fencing "
                "will be retried");
CLUSTERD_NOTICE(fence_failed_awaits_boot, (node, reason),
                "Fencing of {node} failed: {reason}. Its VMs will be recovered when it has booted "
                "again");
CLUSTERD_NOTICE(fence_failed_node_alive, (node, reason),
                "Fencing of {node} failed: {reason}. The node is alive, and fencing will not be "
                "retried");
CLUSTERD_NOTICE(fence_ends_rejoin_wait, (node, devices),
                "No longer waiting for {node} to rejoin: {devices} reported \"off\"");
CLUSTERD_NOTICE(node_confirmed_dead, (node, confirmation), "{node} confirmed dead: {confirmation}");
CLUSTERD_NOTICE(node_powered_on, (node), "{node} was powered on again");
CLUSTERD_NOTICE(power_on_failed, (node, error), "{node} could not be powered on again{error:?: %}");
CLUSTERD_NOTICE(power_on_incomplete, (node, devices),
                "{node} could not be powered on again: only {devices} reported \"on\"");
CLUSTERD_NOTICE(device_query_failed, (device, executor),
                "{device} did not respond to {executor}; another node will query it");
CLUSTERD_NOTICE(device_stopped_responding, (node, device),
                "{device} does not respond and cannot be used to fence {node}");
CLUSTERD_NOTICE(device_reported_live_node_off, (node, device),
                "{device} reports the running node {node} as \"off\" and cannot be used to fence "
                "it");

// A node in the ring without its daemon.
CLUSTERD_NOTICE(daemon_down_fence_due, (outlook, remaining),
                "{outlook}; the node will be fenced in {remaining} unless its daemon returns "
                "(cluster.on_daemon_death)");
CLUSTERD_NOTICE(daemon_down_fence_blocked, (outlook, reason),
                "{outlook}; the node is not fenced: {reason}");
CLUSTERD_NOTICE(daemon_left_for_reset, (),
                "it has left because of a stuck start or a lost storage; the watchdog will reset "
                "the node unless it is fenced first");
CLUSTERD_NOTICE(daemon_down_no_fence_device, (), "it has no fence device");
CLUSTERD_NOTICE(daemon_down_on_other_node, (other), "the daemon on {other} is also unavailable");
CLUSTERD_NOTICE(daemon_down_needed_for_quorum, (other), "{other} would lose quorum");
CLUSTERD_NOTICE(daemon_down_service_stopped, (), "its clusterd.service has been stopped");
CLUSTERD_NOTICE(daemon_down_during_upgrade, (), "an upgrade is in progress");
CLUSTERD_NOTICE(daemon_down_has_only_copy, (mirror), "it has the only sound copy of {mirror}");
CLUSTERD_NOTICE(daemon_down_census_outdated, (),
                "its clusterd-heartbeat has not confirmed recently that no guest runs there");

// What would happen if this node were isolated.
CLUSTERD_NOTICE(isolation_fence_race, (),
                "if the two nodes lose contact, each tries to fence the other, and the winner "
                "runs all VMs (cluster.fencing.priority_delay gives one node precedence)");
CLUSTERD_NOTICE(isolation_resets_node, (within), "its watchdog resets it within {within}");
CLUSTERD_NOTICE(isolation_freezes_node, (), "its VMs keep running and it starts no others");
CLUSTERD_NOTICE(isolation_recovered, (local, downtime),
                "if this node is isolated, {local}; its VMs restart elsewhere once it is confirmed "
                "dead{downtime:?, after about %}");
CLUSTERD_NOTICE(isolation_needs_operator, (local),
                "if this node is isolated, {local}; it cannot be fenced, so its VMs restart "
                "elsewhere only after `clusterctl node confirm-dead NODE`");

// Local execution, and the cleanup of a node that is fenced but alive (R21).
CLUSTERD_NOTICE(power_operation_already_executed, (),
                "the executing node ran the operation, and then received an older cluster state");
CLUSTERD_NOTICE(local_cleanup_started, (),
                "This node was confirmed dead, so its VMs may be running elsewhere. Destroying "
                "the local copies");
CLUSTERD_NOTICE(local_cleanup_in_progress, (),
                "This node was confirmed dead. It is destroying its local VM copies, and will "
                "then rejoin");
CLUSTERD_NOTICE(local_cleanup_finished, (),
                "All local VM copies are destroyed. Restarting clusterd to rejoin the cluster");

}  // namespace clusterd::notice
