// Notices about live migration.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Rejected log entries.
CLUSTERD_NOTICE(migration_source_not_sole_holder, (vm, node),
                "{vm} cannot be migrated because it may also be running on a node other than "
                "{node}");
CLUSTERD_NOTICE(migration_guest_not_running, (vm),
                "{vm} cannot be migrated because it is not running");
CLUSTERD_NOTICE(migration_external_in_progress, (vm),
                "{vm} is being migrated outside clusterd. Wait, or run `virsh domjobabort {vm}` "
                "on its node");
CLUSTERD_NOTICE(migration_cleanup_pending, (vm, node),
                "{vm} cannot be migrated until the copy from its last migration is destroyed on "
                "{node}");
CLUSTERD_NOTICE(sender_not_migration_target, (vm), "{vm} is not being migrated to the sender");

// History events and progress.
CLUSTERD_NOTICE(migration_started, (vm, source, target),
                "{vm} is migrating from {source} to {target}");
CLUSTERD_NOTICE(balance_migration_started, (vm, source, target),
                "{vm} is migrating from {source} to {target} to balance the load");
CLUSTERD_NOTICE(migration_copy_progress, (percent, remaining),
                "{percent}% copied, {remaining} remaining");
CLUSTERD_NOTICE(migration_completed, (vm, source, target, duration),
                "{vm} was migrated{source:? from %} to {target} in {duration}");
CLUSTERD_NOTICE(migration_failed, (vm, node, reason),
                "{vm} was not migrated and remains on {node}: {reason}");
CLUSTERD_NOTICE(migration_error_unknown, (), "the migration failed without an error message");
CLUSTERD_NOTICE(migration_lost_guest, (vm, reason),
                "{vm} was lost during its migration and will be restarted{reason:?: %}");
CLUSTERD_NOTICE(migration_guest_off, (vm),
                "{vm} was shut down from inside the guest during its migration. Run `clusterctl "
                "vm start {vm}` to start it");

// A drain that has stopped waiting for its migrations.
CLUSTERD_NOTICE(migration_keeps_failing, (count, targets, problem),
                "{count} migrations to {targets} have failed ({problem})");
CLUSTERD_NOTICE(alarm_drain_failing, (node, count, example),
                "{count:% VM|% VMs} cannot migrate off the drained node {node}. {example}");

// Why the source aborts a migration.
CLUSTERD_NOTICE(migration_abort_by_operator, (), "an operator cancelled the migration");
CLUSTERD_NOTICE(migration_abort_source_stopping, (), "the daemon on the source node is stopping");
CLUSTERD_NOTICE(migration_abort_target_stopping, (node), "the daemon on {node} is stopping");
CLUSTERD_NOTICE(migration_abort_target_shutdown, (node), "the host of {node} is shutting down");
CLUSTERD_NOTICE(migration_abort_target_not_synced, (node), "{node} is no longer a synced member");
CLUSTERD_NOTICE(migration_abort_quorum_lost, (node), "{node} has lost quorum");
CLUSTERD_NOTICE(migration_abort_vm_not_wanted, (), "the VM is no longer supposed to run");
CLUSTERD_NOTICE(migration_abort_not_admitted, (node), "{node} did not prepare for the VM in time");
CLUSTERD_NOTICE(migration_abort_timed_out, (timeout),
                "the migration did not finish within {timeout}. Raise or remove the VM's "
                "migration_timeout or cluster.migration.timeout, and apply the declarations");
CLUSTERD_NOTICE(migration_abort_stalled, (duration),
                "the migration transferred almost no data for {duration}. Check the network "
                "between the nodes, and their storage");
CLUSTERD_NOTICE(migration_abort_outpaced, (throttle),
                "the guest changes its memory faster than it can be copied, even when it is "
                "throttled by {throttle}%. Migrate it when it is less busy, provide more "
                "bandwidth, or declare `migration: restart`");
CLUSTERD_NOTICE(migration_abort_outpaced_unthrottled, (),
                "the guest changes its memory faster than it can be copied. Enable "
                "cluster.migration.auto_converge, migrate the guest when it is less busy, or "
                "provide more bandwidth");

// Why a VM is not migrated automatically.
CLUSTERD_NOTICE(migration_abandoned, (problem),
                "only a new `vm migrate` or `node drain` repeats its migration: {problem}");

// The progress and the results of a migration's task, apart from those of a live migration.
CLUSTERD_NOTICE(migration_waits, (vm, cause), "{vm} is waiting for its migration{cause:?: %}");
CLUSTERD_NOTICE(migration_restarting, (vm),
                "{vm} moves by a restart, which is not complete yet. See `clusterctl explain vm "
                "{vm}`");
CLUSTERD_NOTICE(migration_restart_begun, (vm),
                "The migration of {vm} cannot be cancelled, because its restart has begun");
CLUSTERD_NOTICE(migration_restarted, (vm, node), "{vm} was moved to {node} by a restart");
CLUSTERD_NOTICE(migration_returned, (vm, node),
                "{vm} was stopped for its migration, but has started on {node} again. See "
                "`clusterctl history --vm {vm}`");
CLUSTERD_NOTICE(migration_missed_target, (vm, node, target),
                "{vm} was stopped for its migration, but has started on {node} instead of "
                "{target}. See `clusterctl history --vm {vm}`");
CLUSTERD_NOTICE(migration_diverted, (vm, node, target),
                "{vm} migrates to {node}, because it must leave its node and {target} cannot take "
                "it");
CLUSTERD_NOTICE(migration_guest_ended, (vm),
                "{vm} was not migrated, because its guest has crashed or its host was lost");

}  // namespace clusterd::notice
