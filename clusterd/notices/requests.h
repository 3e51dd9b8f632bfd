// Notices about the progress and the result of client requests.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Accepting and confirming requests ----

CLUSTERD_NOTICE(request_misrouted, (), "The controller does not handle this request");
CLUSTERD_NOTICE(request_node_unavailable, (),
                "This node has no quorum or is not synced. Check `clusterctl status`, or run the "
                "command on another node");
CLUSTERD_NOTICE(request_contended, (attempts),
                "The command was not carried out because it conflicted with other changes "
                "{attempts} times. Try again");
CLUSTERD_NOTICE(request_result_unknown, (),
                "This node lost contact with the cluster before the command was confirmed. Run "
                "`clusterctl history` to see whether it took effect");
CLUSTERD_NOTICE(request_minority_only, (),
                "The absent nodes do not have this change and may form a cluster without this "
                "node. Check it again when `clusterctl status` shows that they have rejoined");
CLUSTERD_NOTICE(init_done, (cluster), "Cluster {cluster} was created");
CLUSTERD_NOTICE(init_already_member, (cluster), "This node already belongs to cluster {cluster}");
CLUSTERD_NOTICE(init_in_progress, (cluster), "Cluster {cluster} is already being created");
CLUSTERD_NOTICE(init_no_membership, (), "Corosync has not reported a membership yet");
CLUSTERD_NOTICE(fence_test_queue_full, (),
                "Too many fence tests are waiting on this node. Try again when they have ended");
CLUSTERD_NOTICE(fence_test_no_device, (node), "No fence device is declared{node:? for %}");
CLUSTERD_NOTICE(group_unknown, (group), "No VM belongs to group {group}");
CLUSTERD_NOTICE(group_all_unmanaged, (group, vms), "Every VM of group {group} is unmanaged: {vms}");
CLUSTERD_NOTICE(group_skipped_unmanaged, (vms), "Skipped {vms:unmanaged VM|unmanaged VMs}: {vms}");
CLUSTERD_NOTICE(group_release_unsupported, (),
                "A group cannot be released. Release each VM by name");

// ---- Waiting for a VM ----

CLUSTERD_NOTICE(reply_vm_running, (vm, node), "{vm} is running on {node}");
CLUSTERD_NOTICE(reply_vm_not_running, (vm), "{vm} is not running");
CLUSTERD_NOTICE(reply_vm_stopped, (vm), "{vm} is stopped");
CLUSTERD_NOTICE(reply_vm_released, (vm), "{vm} was released");
CLUSTERD_NOTICE(reply_vm_deleted, (), "The VM was deleted");
CLUSTERD_NOTICE(reply_vm_failed, (vm, cause), "{vm} failed: {cause}");
CLUSTERD_NOTICE(reply_start_failed, (vm, cause), "{vm}: {cause}");
CLUSTERD_NOTICE(reply_stop_failed, (vm, cause), "{vm}: {cause}. The stop will be retried");
CLUSTERD_NOTICE(reply_start_superseded, (vm),
                "{vm} will not be started: another command overrode this one, or the guest shut "
                "down");
CLUSTERD_NOTICE(reply_stop_superseded, (vm),
                "{vm} will not be stopped: another command overrode this one");
CLUSTERD_NOTICE(reply_deferred, (vm, cause), "The command for {vm} is saved but deferred: {cause}");
CLUSTERD_NOTICE(reply_migration_failed, (vm, node, cause),
                "{vm} was not migrated{node:? and remains on %}: {cause}");
CLUSTERD_NOTICE(reply_migration_superseded, (vm),
                "{vm} will not be migrated: it is stopped or unmanaged");
CLUSTERD_NOTICE(reply_migration_deferred, (vm, cause),
                "{vm} cannot be migrated now: {cause}. It will be migrated as soon as possible");
CLUSTERD_NOTICE(reply_migration_cancelled, (vm, node),
                "The migration of {vm} was cancelled{node:?; it remains on %}");
CLUSTERD_NOTICE(reply_cancel_too_late, (vm, node),
                "Too late to cancel: {vm} has already been handed over to {node}");
CLUSTERD_NOTICE(progress_daemon_down, (vm, node), "{vm} is waiting for clusterd on {node}");
CLUSTERD_NOTICE(progress_no_quorum, (vm, node), "{vm} is waiting for quorum on {node}");
CLUSTERD_NOTICE(vm_state_unconfirmed, (vm, node),
                "The state of {vm} is unknown, because {node} is lost or does not report it. See "
                "`clusterctl explain vm {vm}`");
CLUSTERD_NOTICE(progress_migration, (vm, progress), "{vm}: {progress}");
CLUSTERD_NOTICE(progress_start_failing, (vm, cause), "{vm} has not started yet: {cause}");

// ---- Waiting for a cluster shutdown ----

CLUSTERD_NOTICE(progress_shutdown, (vms), "Waiting for VMs to stop: {vms}");
CLUSTERD_NOTICE(reply_shutdown_done, (),
                "All VMs are stopped, and the hosts may be powered off. Run `clusterctl cluster "
                "start` to start the VMs again");
CLUSTERD_NOTICE(reply_shutdown_partial, (vms),
                "All managed VMs are stopped. Stop these unmanaged or undeclared VMs yourself: "
                "{vms}. Run `clusterctl cluster start` to start the managed VMs again");
CLUSTERD_NOTICE(reply_shutdown_superseded, (), "The cluster is no longer shut down");
CLUSTERD_NOTICE(reply_domain_on_node, (vm, node), "{vm}{node:? on %}");

// ---- Waiting for a drain ----

CLUSTERD_NOTICE(progress_drain, (node, vms), "Draining {node}; remaining VMs: {vms}");
CLUSTERD_NOTICE(progress_drain_failing, (progress, cause), "{progress}. {cause}");
CLUSTERD_NOTICE(progress_drain_work, (node, work), "Draining {node}; waiting for {work}");
CLUSTERD_NOTICE(drain_work_task, (task, kind, subject), "task {task} ({kind:task} of {subject})");
CLUSTERD_NOTICE(remains_test_copies, (plan),
                "the test copies of plan {plan}: run `clusterctl site end-test {plan}`");
CLUSTERD_NOTICE(reply_drain_done, (node), "{node} is drained: no VMs remain");
CLUSTERD_NOTICE(reply_drain_partial, (node, vms), "These VMs remain on {node}:\n  {vms:*\n  }");
CLUSTERD_NOTICE(reply_drain_skipped, (node, reason),
                "{node} receives no more VMs, but its own stop with the host: {reason}");
CLUSTERD_NOTICE(reply_drain_timed_out, (node),
                "VMs or tasks remain on {node}. It stays drained, and they leave when they can");
CLUSTERD_NOTICE(reply_drain_superseded, (node), "{node} is no longer drained");
CLUSTERD_NOTICE(remains_no_target, (vm, cause), "{vm}: {cause}");
CLUSTERD_NOTICE(remains_not_migratable, (vm), "{vm}: it cannot be migrated in its current state");
CLUSTERD_NOTICE(remains_unconfirmed, (vm), "{vm}: the node does not report whether it runs there");
CLUSTERD_NOTICE(remains_stopping, (vm), "{vm}: it has not been stopped yet");
CLUSTERD_NOTICE(remains_unmanaged, (vm), "{vm}: it is unmanaged");
CLUSTERD_NOTICE(remains_deleted, (vm), "{vm}: it was deleted from the configuration");
CLUSTERD_NOTICE(remains_undeclared, (vm), "{vm}: it is not declared");

}  // namespace clusterd::notice
