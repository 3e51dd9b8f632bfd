// Notices about starting, stopping and observing VMs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Rejected log entries.
CLUSTERD_NOTICE(inventory_incomplete, (node), "{node} has not reported its VMs yet");
CLUSTERD_NOTICE(vm_may_run_elsewhere, (vm, node), "{vm} may still be running on {node}");
CLUSTERD_NOTICE(vm_already_active, (vm), "{vm} is already active");
CLUSTERD_NOTICE(start_violates_constraint, (vm, node, constraint),
                "{vm} cannot start on {node}: {constraint}");
CLUSTERD_NOTICE(node_not_holder, (vm, node), "{vm} is not on {node}");
CLUSTERD_NOTICE(vm_not_unhealthy, (vm), "{vm} is not unhealthy");
CLUSTERD_NOTICE(vm_health_restart_disabled, (vm),
                "{vm} is not configured to be restarted when it is unhealthy");
CLUSTERD_NOTICE(vm_has_no_io_error, (vm), "{vm} is not paused by an I/O error");
CLUSTERD_NOTICE(vm_not_preemptible, (vm), "{vm} is not preemptible");
CLUSTERD_NOTICE(report_during_migration, (vm),
                "The report on {vm} is ignored during its migration");
CLUSTERD_NOTICE(report_of_stale_target, (vm),
                "The report describes a copy of {vm} that remains from a failed migration");

// Observations.
CLUSTERD_NOTICE(vm_running, (vm, node), "{vm} is running on {node}");
CLUSTERD_NOTICE(vm_paused, (vm, node, reason), "{vm} on {node}: {reason}");
CLUSTERD_NOTICE(guest_agent_up, (vm), "{vm}: the guest agent is responding");
CLUSTERD_NOTICE(vm_unhealthy, (vm, reason), "{vm} is unhealthy{reason:?: %}");
CLUSTERD_NOTICE(vm_healthy, (vm), "{vm} is healthy again");
CLUSTERD_NOTICE(vm_rebooting, (vm, reason), "{vm}: the guest is rebooting{reason:?: %}");
CLUSTERD_NOTICE(vm_restart_suspended, (vm, reason), "{vm}: {reason}");
CLUSTERD_NOTICE(vm_duplicate, (vm, node, other),
                "{vm} is active on both {node} and {other}. Stop one of the copies manually");
CLUSTERD_NOTICE(vm_adopted, (vm, node), "{vm} was found on {node} and has been adopted");
CLUSTERD_NOTICE(vm_process_found, (vm, node),
                "{vm} was found on {node} as a QEMU process that libvirt does not manage");
CLUSTERD_NOTICE(vm_guest_off, (vm),
                "{vm} was shut down from inside the guest. Run `clusterctl vm start {vm}` to "
                "start it");
CLUSTERD_NOTICE(node_cannot_run_vms, (node, problem), "{node} cannot run VMs: {problem}");

// Starts.
CLUSTERD_NOTICE(vm_starting, (vm, node), "{vm} is starting on {node}");
CLUSTERD_NOTICE(vm_starting_degraded, (vm, node), "{vm} is starting on {node} in degraded mode");
CLUSTERD_NOTICE(start_after_timed_out, (vm, dependency),
                "{vm} is starting because cluster.timers.start_after_timeout has expired "
                "({dependency})");
CLUSTERD_NOTICE(vm_start_failed, (vm, node, error, reason),
                "{vm} failed to start on {node}: {error}{reason:? (%)}");

// Stops.
CLUSTERD_NOTICE(vm_stopping, (vm, node), "{vm} is being stopped on {node}");
CLUSTERD_NOTICE(vm_stopping_preempted, (vm, node),
                "{vm} is being stopped on {node} to free capacity for a guaranteed VM");
CLUSTERD_NOTICE(vm_stopping_unhealthy, (vm, node),
                "{vm} is being stopped on {node} because it is unhealthy");
CLUSTERD_NOTICE(vm_stopping_io_error, (vm, node),
                "{vm} is being stopped on {node} because that node cannot access its disk");
CLUSTERD_NOTICE(vm_stopped, (vm), "{vm} is stopped");
CLUSTERD_NOTICE(vm_stop_cancelled, (vm, reason), "{vm} was not stopped{reason:?: %}");
CLUSTERD_NOTICE(vm_stop_failed, (vm, node, reason, delay),
                "{vm} could not be stopped on {node}{reason:?: %}. The next attempt is in {delay}; "
                "run `clusterctl vm stop {vm}` to retry now");
CLUSTERD_NOTICE(vm_diagnostics_saved, (vm, node, name),
                "Diagnostics of {vm} were saved on {node} as {name}. Run `clusterctl vm "
                "diagnostics {vm}` on that node");

// The values of FailureRecord::reason.
CLUSTERD_NOTICE(failure_found_stopped, (), "it was found stopped");
CLUSTERD_NOTICE(failure_guest_shutdown, (), "the guest shut down");
CLUSTERD_NOTICE(failure_destroyed, (), "it was destroyed outside clusterd");
CLUSTERD_NOTICE(failure_guest_crashed, (), "the guest crashed");
CLUSTERD_NOTICE(failure_qemu_died, (), "its QEMU process died");
CLUSTERD_NOTICE(failure_migrated_away, (), "it was migrated away");
CLUSTERD_NOTICE(failure_unhealthy, (reason), "it was unhealthy{reason:?: %}");
CLUSTERD_NOTICE(failure_io_error, (), "the node could not access its disk");
CLUSTERD_NOTICE(failure_to_start, (node, error), "the start on {node} failed: {error}");
CLUSTERD_NOTICE(failure_to_stop, (reason), "the stop failed{reason:?: %}");

// The decisions of the restart policy.
CLUSTERD_NOTICE(vm_failed_restarting, (vm, node, reason),
                "{vm} failed on {node}: {reason}. It will be restarted");
CLUSTERD_NOTICE(vm_failed_relocating, (vm, node, reason),
                "{vm} failed on {node}: {reason}. It will be restarted on another node");
CLUSTERD_NOTICE(vm_failed_too_often, (vm, node, reason),
                "{vm} failed on {node}: {reason}. It has failed too often and will be retried at "
                "long intervals; run `clusterctl vm start {vm}` to retry now");

// The executor's explanation of an operation's result.
CLUSTERD_NOTICE(domain_query_timed_out, (), "libvirt does not report whether the VM is running");
CLUSTERD_NOTICE(operation_begun_earlier, (),
                "the operation may have begun before the daemon restarted or rejoined");
CLUSTERD_NOTICE(start_found_other_holder, (),
                "another node reported the VM before the start began");
CLUSTERD_NOTICE(start_prevented_by_hold, (), "the VM was held before the start began");

}  // namespace clusterd::notice
