// Notices that several modules share, and those of the queries in engine/kernel.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Text from another program, such as libvirt or a fence agent.
CLUSTERD_NOTICE(external_message, (text), "{text}");

// Common rejections of log entries and requests.
CLUSTERD_NOTICE(unknown_vm, (vm), "VM {vm} does not exist");
CLUSTERD_NOTICE(unknown_node, (node, known),
                "Node {node} does not exist{known:? (known nodes: %)}");
CLUSTERD_NOTICE(sender_not_member, (),
                "The entry was sent by a daemon that is not a member of the current view");
CLUSTERD_NOTICE(sender_not_synced, (), "The entry was sent by a node that is not synced");
CLUSTERD_NOTICE(sender_confirmed_dead, (), "The entry was sent by a node that is confirmed dead");
CLUSTERD_NOTICE(node_not_synced, (node), "{node} is not a synced member of the cluster");
CLUSTERD_NOTICE(stale_generation, (vm), "{vm} has changed since the entry was prepared");
CLUSTERD_NOTICE(operation_in_progress, (vm),
                "{vm} has an operation in progress. Wait until it has finished");
CLUSTERD_NOTICE(operation_not_open, (), "The operation has already finished");
CLUSTERD_NOTICE(sender_not_executor, (), "The operation is executed by another node");
CLUSTERD_NOTICE(vm_should_not_run, (vm), "{vm} is not supposed to run");

// Conditions that block automatic actions.
CLUSTERD_NOTICE(cluster_disarmed, (reason),
                "clusterd is not acting because the cluster is disarmed{reason:? (%)}. Run "
                "`clusterctl arm` to resume automatic actions");
CLUSTERD_NOTICE(cluster_shut_down, (),
                "clusterd starts no VMs because the cluster is shut down. Run `clusterctl "
                "cluster start` to start them");
CLUSTERD_NOTICE(state_not_accepted, (),
                "clusterd does not trust the cluster state, because it was restored without a "
                "majority of intact copies. Bring back as many nodes as possible, then run "
                "`clusterctl recover --accept-state NODE` to start the VMs");
CLUSTERD_NOTICE(too_few_daemons, (missing),
                "clusterd is synced on too few nodes (missing: {missing}). Start clusterd there, "
                "or run `clusterctl node confirm-dead NODE` for a node that is powered off");
CLUSTERD_NOTICE(view_not_committed, (),
                "clusterd has not yet saved the new cluster membership on every synced node");
CLUSTERD_NOTICE(drain_would_lose_quorum, (nodes),
                "The cluster would lose quorum and could not recover VMs if all drained nodes "
                "({nodes}) were powered off. Run `clusterctl node undrain NODE` first, or use "
                "--force if these nodes will never be off at the same time");
CLUSTERD_NOTICE(shutdown_drain_disabled, (), "cluster.drain_on_shutdown is false");
CLUSTERD_NOTICE(shutdown_loses_quorum, (),
                "the nodes that are not shutting down would have no quorum");
CLUSTERD_NOTICE(fence_rate_limit_reached, (fenced, limit),
                "clusterd has suspended fencing: {fenced:% node was|% nodes were} fenced in the "
                "last hour, and cluster.fencing.max_per_hour is {limit}");
CLUSTERD_NOTICE(fence_below_min_healthy, (healthy, nodes, percent),
                "clusterd has suspended fencing: only {healthy} of {nodes} nodes are healthy, "
                "and cluster.fencing.min_healthy is {percent}%");
CLUSTERD_NOTICE(node_lacks_hypervisor, (),
                "its clusterd.yaml has `libvirt_uri: none`. Declare it with `role: quorum`");
CLUSTERD_NOTICE(node_lacks_quorum, (),
                "this node has no quorum although other nodes do. Check its connection to the "
                "quorum device with `corosync-qdevice-tool -s`. If it is connected, it is waiting "
                "for all nodes: run `corosync-cmapctl -s quorum.cancel_wait_for_all u8 1` on it");

// Why a VM is paused.
CLUSTERD_NOTICE(paused_externally, (), "paused outside clusterd");
CLUSTERD_NOTICE(paused_by_io_error, (), "paused after a disk I/O error");
CLUSTERD_NOTICE(paused_by_guest_crash, (), "the guest panicked, or its watchdog expired");

// Why a VM waits for the report of a node (R5).
CLUSTERD_NOTICE(report_pending, (node), "{node} has not yet reported whether it runs the VM");
CLUSTERD_NOTICE(report_impossible_too_old, (node),
                "{node} cannot report whether it runs the VM because its clusterd is too old");
CLUSTERD_NOTICE(report_pending_until_boot, (node),
                "{node} ran the VM before it was declared, and may start it at boot");
CLUSTERD_NOTICE(awaiting_member_report, (condition, vm, node),
                "{condition}. If no report arrives, verify that {vm} is not running there, then "
                "run `clusterctl vm start {vm} --not-on {node}`");
CLUSTERD_NOTICE(awaiting_absent_node_report, (condition, vm, node),
                "{condition}, and its daemon is down. If no report arrives, verify that {vm} is "
                "not running there, then run `clusterctl vm start {vm} --not-on {node}`");

// Holds (R30).
CLUSTERD_NOTICE(hold_cause_migrated, (source),
                "the VM left {source} by a migration or a save that clusterd did not start");
CLUSTERD_NOTICE(hold_cause_saved, (source), "the VM was saved to a file on {source}");
CLUSTERD_NOTICE(
    hold_may_resume, (cause, source, vm),
    "{cause}. To resume it, run `virsh restore FILE` on {source}, or `virsh start` after "
    "`virsh managedsave`. To boot it instead, make sure that the saved copy runs "
    "nowhere, delete it, and run `clusterctl vm release {vm}`");
CLUSTERD_NOTICE(hold_cause_source_lost, (source),
                "{source} failed during a migration that clusterd did not start");
CLUSTERD_NOTICE(hold_may_run_outside, (cause, vm),
                "{cause}, so the VM may be running on another host. When no copy runs outside the "
                "cluster, run `clusterctl vm release {vm}`; to leave it there, run `clusterctl "
                "delete vm {vm}`");
CLUSTERD_NOTICE(hold_reserves_disks, (cause, vm),
                "{cause}, and the VM was deleted. Its disks stay reserved. When no copy runs "
                "outside the cluster, run `clusterctl vm release {vm}`");
CLUSTERD_NOTICE(vm_held, (vm, reason), "{vm} is held: {reason}");
CLUSTERD_NOTICE(vm_not_held, (vm), "{vm} is not held, so there is nothing to release");
CLUSTERD_NOTICE(deleted_vm_released, (vm), "Command: release the deleted VM {vm}");

// Rolling upgrades (R29).
CLUSTERD_NOTICE(restart_would_delay_failover, (node),
                "{node} is lost, and its VMs have yet to be recovered");
CLUSTERD_NOTICE(restart_would_abort_migration, (vm), "{vm} is being migrated");
CLUSTERD_NOTICE(restart_would_interrupt_operation, (vm), "{vm} is being started or stopped");
CLUSTERD_NOTICE(restart_would_lose_majority, (),
                "the remaining daemons would not be a majority, so no VM could be recovered "
                "during the restart");
CLUSTERD_NOTICE(feature_level_too_low, (needed, current, outdated, absent),
                "feature level {needed} is required, but the cluster uses level {current} until "
                "every node supports a higher one{outdated:?. Upgrade clusterd on %}"
                "{absent:?. Upgrade and start clusterd on %}");
CLUSTERD_NOTICE(daemon_too_old, (supported, used),
                "clusterd is too old: it supports feature level {supported}, but the cluster uses "
                "level {used}. Upgrade clusterd on this node");

CLUSTERD_NOTICE(failover_finished, (id), "Failover {id} has finished");

CLUSTERD_NOTICE(executor_lost_quorum, (), "the executing node has lost quorum");

}  // namespace clusterd::notice
