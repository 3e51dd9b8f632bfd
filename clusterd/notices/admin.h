// Notices about configuration changes and operator commands.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- All log entries and commands ----

CLUSTERD_NOTICE(entry_wrong_epoch, (), "The entry was proposed in another epoch");
CLUSTERD_NOTICE(proposal_stale, (),
                "The cluster changed after the command was evaluated; it will be evaluated again");
CLUSTERD_NOTICE(command_rejected, (cause, reason),
                "Command rejected: {cause}{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_sender_not_synced, (),
                "The node that received the command is not synced. Try again on another node");

// ---- Configuration changes ----

CLUSTERD_NOTICE(config_changed, (version, changes), "Configuration version {version}: {changes}");
CLUSTERD_NOTICE(config_version_conflict, (current, base),
                "The configuration is now at version {current}, but this change is based on "
                "version {base}. Apply it again");
CLUSTERD_NOTICE(config_finding, (path, finding), "{path:?%: }{finding}");
CLUSTERD_NOTICE(config_cluster_not_initialized, (),
                "The cluster is not initialized. Run `clusterctl init NAME`");
CLUSTERD_NOTICE(config_cluster_name_fixed, (name),
                "the cluster was created as {name} and cannot be renamed");
CLUSTERD_NOTICE(config_xml_digest_mismatch, (), "a domain XML does not match its digest");
CLUSTERD_NOTICE(config_rename_lost_node, (node),
                "{node} cannot be renamed while it is lost. Wait until it has rejoined or is "
                "confirmed dead");
CLUSTERD_NOTICE(config_rename_changes_plug, (from, to),
                "the device has no `plug`, so its agent may now request {to} instead of {from}. "
                "Set `plug` if the device still knows the host as {from}");
CLUSTERD_NOTICE(config_node_not_in_corosync, (nodes),
                "this node is not in corosync.conf, which lists {nodes}");
CLUSTERD_NOTICE(config_uuid_changed, (cause),
                "a new UUID replaces the VM with another one, but {cause}");
CLUSTERD_NOTICE(delete_not_declared, (name), "cannot delete {name}: it is not declared");
CLUSTERD_NOTICE(delete_vm_active, (vm, node),
                "{vm} is active on {node}. Run `clusterctl vm stop {vm}` first. To leave it "
                "running without management, run `clusterctl vm unmanage {vm}` instead");
CLUSTERD_NOTICE(delete_node_member, (node),
                "{node} is a cluster member. Stop clusterd and Corosync on it first");
CLUSTERD_NOTICE(delete_node_not_dead, (node),
                "{node} is not confirmed dead. If it is powered off, run `clusterctl node "
                "confirm-dead {node}`");
CLUSTERD_NOTICE(disk_used_by_vm, (disk, vm, uuid, node),
                "disk {disk} is in use by {vm} ({uuid}), which may be running on {node}. Stop that "
                "VM first");
CLUSTERD_NOTICE(disk_used_by_deleted_vm, (disk, uuid, node),
                "disk {disk} is in use by a deleted VM that may be running on {node}. Run `virsh "
                "shutdown {uuid}` there");
CLUSTERD_NOTICE(disk_used_by_held_vm, (disk, vm, cause),
                "disk {disk} is in use by the held VM {vm}: {cause}");
CLUSTERD_NOTICE(state_entry_limit, (count, limit),
                "this section would have {count} entries, but the limit is {limit}. Delete unused "
                "entries");
CLUSTERD_NOTICE(state_size_limit, (needed, configuration, vms, limit),
                "the cluster state could grow to {needed} ({configuration} of configuration for "
                "{vms} VMs, plus run-time state and history), but a daemon can load only {limit}. "
                "Declare fewer VMs, shorten their domain XML, or split the cluster");
CLUSTERD_NOTICE(review_vm_adopted, (), "it is already running there and will be adopted");

// ---- VM commands ----

CLUSTERD_NOTICE(command_vm, (verb, vm), "Command: {verb} {vm}");
CLUSTERD_NOTICE(command_migrate, (vm, node), "Command: migrate {vm} to {node}");
CLUSTERD_NOTICE(command_migrate_cancel, (vm), "Command: cancel the migration of {vm}");
CLUSTERD_NOTICE(command_vm_admission, (vm, result), "{vm}: {result}");
CLUSTERD_NOTICE(restart_vm_not_started, (vm),
                "{vm} cannot be restarted because it is stopped or unmanaged. Run `clusterctl vm "
                "start {vm}`");
CLUSTERD_NOTICE(restart_daemon_down, (vm, node),
                "{vm} cannot be restarted because clusterd is not available on its node, {node}");
CLUSTERD_NOTICE(migrate_cleanup_pending, (vm, node),
                "{vm} cannot be migrated: its last migration left a copy on {node}, where "
                "clusterd is not available to destroy it");
CLUSTERD_NOTICE(migrate_already_requested, (vm), "A migration of {vm} has already been requested");
CLUSTERD_NOTICE(migrate_external_active, (vm),
                "{vm} is being migrated outside clusterd. Wait, or run `virsh domjobabort {vm}` "
                "on its node");
CLUSTERD_NOTICE(migrate_vm_not_running, (vm), "{vm} cannot be migrated because it is not running");
CLUSTERD_NOTICE(migrate_already_on_node, (vm, node), "{vm} is already on {node}");
CLUSTERD_NOTICE(migrate_no_target, (vm, cause), "{vm} cannot be migrated: {cause}");
CLUSTERD_NOTICE(migrate_nothing_to_cancel, (vm),
                "{vm} is not being migrated, or has already left its source node");

// ---- Node commands ----

CLUSTERD_NOTICE(command_fence, (node, reason), "Command: fence {node}{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_fence_alive, (node, reason),
                "Command: fence {node} although it is alive{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_cancel_fence, (node, reason),
                "Command: cancel fencing of {node}{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_confirm_dead, (reason), "confirmed by an operator{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_drain, (node, reason), "Command: drain {node}{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_drain_until_boot, (node, reason),
                "Command: drain {node} until it has rebooted{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_drain_for_shutdown, (node),
                "The host of {node} is shutting down, and the node is drained");
CLUSTERD_NOTICE(command_drain_extended, (node, reason),
                "Command: keep {node} drained after it reboots{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_undrain, (node, reason), "Command: undrain {node}{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_node_rebooted, (node),
                "{node} has rebooted since the command was issued. Check `clusterctl status`");
CLUSTERD_NOTICE(command_node_not_lost, (node), "{node} is not lost");
CLUSTERD_NOTICE(manual_fence_accepted, (node),
                "{node} will be fenced. Run `clusterctl status` to follow the progress");
CLUSTERD_NOTICE(manual_fence_cancelled, (node),
                "Fencing of {node} was cancelled. Run `clusterctl status` to see its state");
CLUSTERD_NOTICE(manual_fence_node_alive, (node, vms),
                "{node} is alive and runs {vms:% VM|% VMs}. Use --force to power it off anyway");
CLUSTERD_NOTICE(manual_fence_no_device, (node), "Cannot fence {node}: it has no fence device");
CLUSTERD_NOTICE(manual_fence_no_executor, (node),
                "Cannot fence {node}: no other node is synced, and a node never fences itself");
CLUSTERD_NOTICE(manual_fence_node_replaced, (node),
                "Cannot fence {node}: another machine has replaced it, so its fence devices cannot "
                "confirm the state of the old one");
CLUSTERD_NOTICE(manual_fence_clean_shutdown, (node),
                "{node} shut down cleanly and may rejoin within cluster.timers.rejoin_timeout. "
                "Use --force to power it off anyway");
CLUSTERD_NOTICE(confirm_dead_accepted, (node),
                "{node} is confirmed dead. Run `clusterctl status` to follow the recovery");
CLUSTERD_NOTICE(confirm_dead_in_ring, (node),
                "{node} is alive: it is in the Corosync membership, or responds as a satellite");
CLUSTERD_NOTICE(confirm_dead_already, (node), "{node} is already confirmed dead");
CLUSTERD_NOTICE(confirm_dead_not_queried, (node),
                "The fence device of {node} has not been queried since the node left, and VMs may "
                "be running there. Use --force if you have verified that it is powered off");
CLUSTERD_NOTICE(confirm_dead_power_on, (node),
                "The fence device reports {node} as powered on. Power it off, or use --force if "
                "you have verified that it is off");
CLUSTERD_NOTICE(confirm_dead_replaced_power_on, (node),
                "The fence device reported {node} as powered on before another machine replaced "
                "it. Use --force if you have verified that the old machine is off");
CLUSTERD_NOTICE(confirm_dead_heartbeat_seen, (node, observation),
                "{node} has left the Corosync membership but is alive: {observation}. Power it "
                "off, or use --force if you have verified that it is off");
CLUSTERD_NOTICE(confirm_dead_heartbeat_pending, (node, timeout),
                "It takes up to {timeout} to determine whether {node} still writes storage "
                "heartbeats. Try again then, or use --force if you have verified that it is off");
CLUSTERD_NOTICE(drain_reserve_warning, (node, warning), "While {node} is drained: {warning}");
CLUSTERD_NOTICE(undrain_not_drained, (node), "{node} is not drained");

// ---- Cluster commands ----

CLUSTERD_NOTICE(command_disarm, (reason), "Command: disarm{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_arm, (reason), "Command: arm{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_cluster_shutdown, (reason),
                "Command: shut down the cluster{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_cluster_start, (reason),
                "Command: start the cluster's VMs{reason:? (reason: %)}");
CLUSTERD_NOTICE(command_accept_state, (node), "An operator accepted the cluster state of {node}");
CLUSTERD_NOTICE(arm_already_armed, (), "The cluster is already armed");
CLUSTERD_NOTICE(cluster_start_not_shut_down, (), "The cluster is not shut down");
CLUSTERD_NOTICE(recover_already_trusted, (),
                "Nothing to recover: the cluster state is already trusted");
CLUSTERD_NOTICE(recover_node_not_synced, (node),
                "{node} is not synced, so its state is not the one in use");
CLUSTERD_NOTICE(recover_node_missing, (node),
                "{node} is absent and has not been confirmed dead since the state became "
                "untrusted. Start it, or run `clusterctl node confirm-dead {node}`");
CLUSTERD_NOTICE(recover_inventory_pending, (node, problem),
                "{node} has not reported its VMs yet{problem:? (%)}. Try again in a moment. If "
                "its libvirt does not respond, power it off and run `clusterctl node "
                "confirm-dead {node}`");

}  // namespace clusterd::notice
