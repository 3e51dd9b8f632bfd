// Notices about the states of nodes and VMs, and alarms.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(several_reasons, (reasons), "{reasons:*; }");

// Why a node is in its state.
CLUSTERD_NOTICE(node_cleaning_up_after_fence, (),
                "the node was confirmed dead but is running; it will destroy its local VM copies "
                "and then rejoin");
CLUSTERD_NOTICE(node_alive_after_fence, (heartbeat),
                "the node was confirmed dead, but {heartbeat}; its VMs may be running twice, so "
                "power it off manually");
CLUSTERD_NOTICE(node_has_new_machine, (node),
                "another machine has joined under this name, and the old one is not confirmed "
                "dead; when the old one is off, run `clusterctl node confirm-dead {node}`");
CLUSTERD_NOTICE(node_awaiting_hello, (), "waiting for the first message from the daemon");
CLUSTERD_NOTICE(node_receiving_state, (), "receiving the cluster state");
CLUSTERD_NOTICE(node_listing_vms, (), "querying libvirt for active VMs");
CLUSTERD_NOTICE(node_not_acknowledging, (outlook),
                "the daemon has stopped responding to the cluster; {outlook}");
CLUSTERD_NOTICE(node_daemon_stopping, (), "the daemon is stopping; the VMs keep running");
CLUSTERD_NOTICE(node_daemon_stopped, (outlook), "the daemon was stopped; {outlook}");
CLUSTERD_NOTICE(node_daemon_overdue, (outlook),
                "the daemon was stopped; {outlook}; cluster.timers.rejoin_timeout has expired, "
                "so start the daemon before you stop Corosync, or the node will be fenced");
CLUSTERD_NOTICE(node_daemon_missing, (outlook),
                "the node is alive, but its daemon is not running; {outlook}");
CLUSTERD_NOTICE(node_shut_down, (), "shut down cleanly");
CLUSTERD_NOTICE(node_shut_down_must_rejoin, (),
                "shut down cleanly; unless it rejoins within cluster.timers.rejoin_timeout, it "
                "will be fenced and its VMs will start on other nodes");
CLUSTERD_NOTICE(node_shut_down_with_vms, (wait), "shut down cleanly without being emptied: {wait}");
CLUSTERD_NOTICE(node_powering_on, (confirmation),
                "{confirmation}; the node is being powered on again");
CLUSTERD_NOTICE(node_never_seen, (),
                "the node has never joined; start Corosync and clusterd there, or remove it from "
                "corosync.conf");
CLUSTERD_NOTICE(node_just_added, (), "the node has just been added, and has not joined yet");
CLUSTERD_NOTICE(node_drained_and_empty, (), "drained; no VMs remain");
CLUSTERD_NOTICE(node_drained_with_work, (work), "draining; waiting for {work}");
CLUSTERD_NOTICE(node_drained_with_vms, (vms),
                "draining; {vms:% VM remains|% VMs remain} (`clusterctl get vms` shows why)");
CLUSTERD_NOTICE(node_in_quarantine, (remaining, failures),
                "quarantined for another {remaining} after {failures} failures within an hour; it "
                "receives VMs only if no other node has capacity");
CLUSTERD_NOTICE(stale_not_synced, (state),
                "last known state: {state}; the reporting node is not synced");
CLUSTERD_NOTICE(stale_no_quorum, (state),
                "last known state: {state}; the reporting node has no quorum");
CLUSTERD_NOTICE(stale_ring_stalled, (state),
                "last known state: {state}; Corosync delivers no messages to the reporting node");
CLUSTERD_NOTICE(stale_node_unconfirmed, (state, node),
                "last known state: {state}; {node} does not confirm that it receives messages");
CLUSTERD_NOTICE(ring_not_delivering, (),
                "Corosync delivers no messages to this node, so the state of the cluster is "
                "unknown. Check `clusterctl status` on the other nodes");

// Why an operation was started.
CLUSTERD_NOTICE(cause_desired, (), "to reach the desired state");
CLUSTERD_NOTICE(cause_restart_in_place, (), "the VM failed on this node");
CLUSTERD_NOTICE(cause_relocation, (), "the VM failed repeatedly on another node");
CLUSTERD_NOTICE(cause_node_dead, (), "the VM's node is confirmed dead");
CLUSTERD_NOTICE(cause_node_lost, (node), "{node} was lost");
CLUSTERD_NOTICE(cause_node_rebooted, (), "the VM's node was rebooted cleanly");
CLUSTERD_NOTICE(cause_restart_command, (), "an operator requested a restart");
CLUSTERD_NOTICE(cause_capacity_returned, (), "capacity is available again");
CLUSTERD_NOTICE(cause_preempted, (), "preempted by a guaranteed VM");
CLUSTERD_NOTICE(cause_unhealthy, (), "the guest is unhealthy");
CLUSTERD_NOTICE(cause_maintenance, (), "the node is being drained");
CLUSTERD_NOTICE(cause_migrate_command, (), "an operator requested a migration");
CLUSTERD_NOTICE(cause_failback, (), "failback to the original node");
CLUSTERD_NOTICE(cause_io_error, (), "the node cannot access the VM's disk");
CLUSTERD_NOTICE(cause_make_room, (), "another VM needs its place");
CLUSTERD_NOTICE(cause_balance, (), "automatic balancing (cluster.balance)");
CLUSTERD_NOTICE(cause_migration_failed, (), "the migration failed");
CLUSTERD_NOTICE(cause_node_fenced, (node), "{node} was fenced");
CLUSTERD_NOTICE(cause_fence_command, (), "an operator requested fencing");
CLUSTERD_NOTICE(cause_device_monitor, (), "periodic check of the fence devices");
CLUSTERD_NOTICE(cause_daemon_down, (node), "the daemon on {node} is down");

// Why a VM is in its state.
CLUSTERD_NOTICE(vm_active_twice, (nodes),
                "active on more than one node ({nodes}); stop all copies but one manually");
CLUSTERD_NOTICE(vm_active_and_held, (nodes, source, vm),
                "active on {nodes}, and may also be running outside the cluster after a "
                "migration from {source}; stop the VM in the cluster, or stop the outside copy "
                "and run `clusterctl vm release {vm}`");
CLUSTERD_NOTICE(vm_node_not_returned, (node, fencing),
                "{node} was shut down and has not rejoined{fencing:?: %}");
CLUSTERD_NOTICE(vm_node_unconfirmed, (node, fencing),
                "{node} is lost and not yet confirmed dead{fencing:?: %}");
CLUSTERD_NOTICE(vm_capacity_reserved, (reason, node), "{reason}; capacity is reserved on {node}");
CLUSTERD_NOTICE(vm_unknown_process, (node, uuid),
                "a process on {node} has the UUID of the VM, but libvirt does not manage it; the "
                "VM cannot start on any node until that process ends; run `pgrep -af {uuid}` "
                "there to find it");
CLUSTERD_NOTICE(vm_paused_for_external_migration, (node),
                "libvirt has paused the VM on {node} for a migration that clusterd does not "
                "control; if it stays paused, check whether it runs on the destination before you "
                "resume or destroy it");
CLUSTERD_NOTICE(vm_in_external_migration, (node),
                "clusterd did not start this migration, and will hold the VM if it leaves {node}");
CLUSTERD_NOTICE(vm_cannot_be_stopped, (node, failure), "cannot be stopped on {node}{failure:?: %}");
CLUSTERD_NOTICE(vm_operation_unreported, (operation, node),
                "the result of operation {operation} is unknown because the daemon on {node} is "
                "down or still joining");
CLUSTERD_NOTICE(vm_operation_needs_quorum, (operation, node),
                "operation {operation} is waiting until {node} has quorum");
CLUSTERD_NOTICE(vm_operation_stuck, (operation, node, detail),
                "libvirt on {node} has not completed operation {operation}{detail:?: %}");
CLUSTERD_NOTICE(vm_migrating_to, (node, cause), "to {node}: {cause}");
CLUSTERD_NOTICE(vm_removing_copy, (node),
                "removing the copy that a failed migration left on {node}");
CLUSTERD_NOTICE(vm_daemon_down, (), "last known state; the daemon on the node is down");
CLUSTERD_NOTICE(vm_needs_restart, (reason, vm), "{reason}; run `clusterctl vm restart {vm}`");
CLUSTERD_NOTICE(vm_guest_shutting_down, (), "the guest is shutting down");
CLUSTERD_NOTICE(vm_stops_after, (vm),
                "will be stopped after {vm}, which depends on it (start_after)");
CLUSTERD_NOTICE(vm_about_to_relocate, (node, cause), "about to relocate to {node}: {cause}");
CLUSTERD_NOTICE(vm_relocation_waiting, (node, cause, reason),
                "waiting to relocate to {node} ({cause}): {reason}");
CLUSTERD_NOTICE(vm_cannot_relocate, (cause, reason),
                "{cause}, but the VM cannot relocate: {reason}");
CLUSTERD_NOTICE(vm_not_reported_yet, (), "the node has not yet reported whether the VM is running");
CLUSTERD_NOTICE(vm_shut_down_by_guest, (vm),
                "shut down from inside the guest; run `clusterctl vm start {vm}` to start it");
CLUSTERD_NOTICE(vm_about_to_start, (node), "about to start on {node}");
CLUSTERD_NOTICE(vm_unhealthy_alert_only, (reason),
                "{reason:?%; }no action is taken (on_unhealthy: alert)");

// `explain vm`.
CLUSTERD_NOTICE(explain_not_synced, (reason),
                "this node is not synced with the cluster{reason:? (%)}, so this report may be "
                "outdated");
CLUSTERD_NOTICE(explain_last_failure, (failure), "last failure: {failure}");
CLUSTERD_NOTICE(explain_not_balanced, (reason), "currently exempt from balancing: {reason}");
CLUSTERD_NOTICE(explain_runs_here, (), "the VM runs here");
CLUSTERD_NOTICE(explain_last_seen_here, (), "the VM was last reported here");
CLUSTERD_NOTICE(explain_start_failed, (error), "the last start failed: {error}");

// Alarms.
CLUSTERD_NOTICE(alarm_node_fenced_but_alive, (node, reason),
                "Node {node} is fenced but alive: {reason}");
CLUSTERD_NOTICE(alarm_node_replaced, (node, reason), "Node {node} was replaced: {reason}");
CLUSTERD_NOTICE(alarm_ring_stalled, (),
                "The Corosync ring has stopped delivering messages to this node, so failures are "
                "neither detected nor recovered. Check that Corosync responds, and that all of its "
                "links pass large frames");
CLUSTERD_NOTICE(alarm_ring_unconfirmed, (node),
                "Node {node} does not confirm that it receives Corosync messages. Check that its "
                "clusterd responds, and that the Corosync links pass large frames");
CLUSTERD_NOTICE(alarm_node_daemon_down, (node, reason),
                "Node {node} has no working daemon: {reason}");
CLUSTERD_NOTICE(alarm_node_lost, (node, reason), "Node {node} is lost: {reason}");
CLUSTERD_NOTICE(alarm_node_fencing, (node, reason), "Node {node} is being fenced: {reason}");
CLUSTERD_NOTICE(alarm_node_dead, (node), "Node {node} has failed, and is confirmed dead");
CLUSTERD_NOTICE(alarm_node_offline, (node, reason), "Node {node} is offline{reason:?: %}");
CLUSTERD_NOTICE(alarm_node_quarantined, (node, reason), "Node {node} is {reason}");
CLUSTERD_NOTICE(alarm_node_renamed, (node, name),
                "Node {node} is called {name} in corosync.conf. The cluster uses the old name "
                "until you declare the new one with `clusterctl apply`");
CLUSTERD_NOTICE(alarm_node_degraded, (node),
                "Node {node} is in degraded mode: its VMs use more memory than "
                "cluster.overcommit.memory allows");
CLUSTERD_NOTICE(alarm_node_cannot_start_vms, (node, problem),
                "Node {node} cannot start VMs: {problem}");
CLUSTERD_NOTICE(alarm_watchdog_not_armed, (node, problem),
                "The watchdog of node {node} is not armed: {problem}");
CLUSTERD_NOTICE(alarm_no_fence_device, (node),
                "Node {node} has no fence device: its VMs cannot be recovered automatically");
CLUSTERD_NOTICE(alarm_device_unreachable, (device, node, from, error),
                "{from} cannot reach fence device {device} of {node}{error:?: %}");
CLUSTERD_NOTICE(alarm_device_untrusted, (device, node),
                "Fence device {device} reported {node} as \"off\", but the node kept running. The "
                "device cannot confirm a fence until you correct its declaration or the node "
                "reboots");
CLUSTERD_NOTICE(alarm_device_reports_off, (device, node),
                "Fence device {device} reports {node} as \"off\" although the node is running");
CLUSTERD_NOTICE(alarm_device_not_responding, (device, node, error),
                "Fence device {device} of {node} does not respond{error:?: %}");
CLUSTERD_NOTICE(alarm_device_fence_failed, (device, node),
                "Fence device {device} failed to power off {node} in its last fence");
CLUSTERD_NOTICE(alarm_vm_duplicate, (vm, reason), "VM {vm} is {reason}");
CLUSTERD_NOTICE(alarm_vm_held, (vm, cause, reason), "VM {vm} is held ({cause}): {reason}");
CLUSTERD_NOTICE(alarm_vm_stuck, (vm, reason), "VM {vm} is stuck: {reason}");
CLUSTERD_NOTICE(alarm_vm_shut_down, (vm),
                "{vm} was shut down from inside the guest. Run `clusterctl vm start {vm}`, or "
                "`clusterctl vm stop {vm}` if it is meant to be off");
CLUSTERD_NOTICE(alarm_vm_failed, (vm, reason), "VM {vm} has failed{reason:?: %}");
CLUSTERD_NOTICE(alarm_vm_paused, (vm, reason), "VM {vm} is paused: {reason}");
// `node` is the node that may still run the VM, and does not report it.
CLUSTERD_NOTICE(alarm_vm_down, (vm, node, reason),
                "VM {vm}{node:? on %} should be running but is not{reason:?: %}");
CLUSTERD_NOTICE(alarm_vm_unhealthy, (vm, reason), "VM {vm} is unhealthy{reason:?: %}");
CLUSTERD_NOTICE(alarm_vm_unknown_process, (vm, node, uuid),
                "VM {vm} is blocked by a process on {node} that libvirt does not manage. Run "
                "`pgrep -af {uuid}` there");
CLUSTERD_NOTICE(alarm_vm_rebooting, (vm, reboots),
                "VM {vm} has rebooted {reboots} times within an hour");
CLUSTERD_NOTICE(alarm_vm_health_unknown, (vm, reason),
                "The health of VM {vm} is unknown{reason:?: %}");
CLUSTERD_NOTICE(alarm_vm_undeclared, (vm, node),
                "VM {vm} is running on {node}, but is not in the configuration");
CLUSTERD_NOTICE(alarm_node_unfenceable, (node),
                "Node {node} cannot be fenced: a failover of its VMs would need an operator");
CLUSTERD_NOTICE(alarm_node_overloaded, (node), "Node {node} is overloaded");
CLUSTERD_NOTICE(alarm_vms_unprotected, (vms, cause),
                "{vms:% VM|% VMs} would not be recovered after a node failure ({cause})");
CLUSTERD_NOTICE(alarm_reserve_insufficient, (limit, reason),
                "The failover reserve is insufficient ({limit}): {reason}");
CLUSTERD_NOTICE(alarm_failure_domain_at_risk, (label, value, reason),
                "The cluster would not recover from the loss of {label}={value}: {reason}");
CLUSTERD_NOTICE(alarm_rto_at_risk, (vm, downtime, rto),
                "A failover of VM {vm} would take {downtime}, which exceeds its RTO of {rto}");
CLUSTERD_NOTICE(alarm_rto_missed, (vm, downtime, rto),
                "VM {vm} was down for {downtime}, which exceeds its RTO of {rto}");

}  // namespace clusterd::notice
