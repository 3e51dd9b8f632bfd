// Notices about fault-tolerant VMs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Findings in a configuration.
CLUSTERD_NOTICE(config_fault_tolerance_unsupported, (feature),
                "a fault-tolerant VM cannot have {feature}. Remove that, or `fault_tolerant`");
CLUSTERD_NOTICE(config_fault_tolerance_needs_qemu, (nodes),
                "a fault-tolerant VM needs two voting nodes with QEMU 11.1 or later, because COLO "
                "hangs in older versions{nodes:?. These nodes do not qualify: %}");
CLUSTERD_NOTICE(config_fault_tolerance_experimental, (),
                "fault tolerance is experimental and slows the guest down. It does not support "
                "backups or snapshots. The guest can send only IPv4 without a VLAN tag of its own, "
                "and its other frames are dropped. The secondary needs twice the VM's "
                "memory, which no forecast of this change includes");
CLUSTERD_NOTICE(config_fault_tolerance_two_nodes, (),
                "with two voting nodes, the guest stalls after the loss of its secondary's node "
                "until that node is confirmed dead");
CLUSTERD_NOTICE(config_fault_tolerance_emulated, (),
                "without KVM, QEMU 11.1 can execute outdated code on the secondary, so the guest "
                "may crash at a takeover");
CLUSTERD_NOTICE(config_fault_tolerance_still_runs, (vm),
                "{vm} still runs as a fault-tolerant VM, which cannot have a backup policy, a "
                "recovery plan, a resource or an affinity rule. Run `clusterctl vm restart {vm}` "
                "first");
CLUSTERD_NOTICE(config_fault_tolerance_other_disk, (vm),
                "with another disk file, {vm} has no secondary and cannot be drained until "
                "`clusterctl vm restart {vm}`");
CLUSTERD_NOTICE(feature_restore, (), "a restore that has not ended");
CLUSTERD_NOTICE(feature_backup_policy, (), "a backup policy");
CLUSTERD_NOTICE(feature_recovery_plan, (), "a recovery plan");
CLUSTERD_NOTICE(feature_resources, (), "OCF resources");
CLUSTERD_NOTICE(feature_affinity, (),
                "a required affinity or anti-affinity, also if another VM declares it");
CLUSTERD_NOTICE(feature_failback, (), "`failback: auto`");
CLUSTERD_NOTICE(feature_snapshots, (), "snapshots");
CLUSTERD_NOTICE(feature_firmware_state, (), "UEFI variables or a TPM");
CLUSTERD_NOTICE(feature_host_resource, (kind, name), "the host resource {name} ({kind})");
CLUSTERD_NOTICE(feature_device, (device), "the device {device}");
CLUSTERD_NOTICE(feature_disk_count, (count), "{count} writable disks instead of one");
CLUSTERD_NOTICE(feature_disk, (device),
                "a disk such as {device}, which is not a virtio disk in one unencrypted file "
                "without a backing file, <shareable/> or <transient/>");
CLUSTERD_NOTICE(feature_interfaces, (), "more than one network interface");
CLUSTERD_NOTICE(feature_interface_model, (device), "an interface such as {device} without virtio");
CLUSTERD_NOTICE(feature_ipv6_address, (address),
                "the IPv6 address {address}, because it can send only IPv4");

// Rejected commands and log entries.
CLUSTERD_NOTICE(fault_tolerance_excludes_disk_jobs, (vm),
                "{vm} is fault tolerant, which excludes backups, restores and snapshots. Remove "
                "`fault_tolerant` from its declaration, and stop or restart it");
CLUSTERD_NOTICE(secondary_not_current, (vm), "the secondary of {vm} has changed");
CLUSTERD_NOTICE(secondary_exists, (vm, node), "{vm} has a secondary on {node}");
CLUSTERD_NOTICE(takeover_primary_may_run, (vm, node),
                "the primary of {vm} may still be running on {node}");
CLUSTERD_NOTICE(live_fault_tolerant, (), "the VM runs with fault tolerance");

// Why a node is not used.
CLUSTERD_NOTICE(excluded_old_qemu, (), "fault tolerance needs QEMU 11.1 or later");
CLUSTERD_NOTICE(excluded_satellite_secondary, (), "a satellite does not support fault tolerance");
CLUSTERD_NOTICE(excluded_primary, (), "it runs the primary");
CLUSTERD_NOTICE(excluded_without_secondary, (),
                "a fault-tolerant VM moves only to its synchronized secondary");
CLUSTERD_NOTICE(excluded_optional_handover, (),
                "a fault-tolerant VM moves only for a drain, an evacuation, a rule or a command");

// Why a secondary is void.
CLUSTERD_NOTICE(secondary_failed, (node, problem), "{node} reports: {problem}");
CLUSTERD_NOTICE(secondary_node_absent, (node), "{node} has left the cluster");
CLUSTERD_NOTICE(secondary_daemon_restarted, (node),
                "the daemon on {node} has ended during the synchronization");
CLUSTERD_NOTICE(secondary_primary_ended, (), "the primary has ended before it was protected");
CLUSTERD_NOTICE(secondary_guest_ended, (), "the guest has stopped");
CLUSTERD_NOTICE(secondary_superseded, (), "the VM is being stopped, or is no longer managed");
CLUSTERD_NOTICE(secondary_handover_failed, (), "the handover has failed");
CLUSTERD_NOTICE(secondary_untrusted, (), "the cluster state was not trusted in the meantime");
CLUSTERD_NOTICE(secondary_not_declared, (), "the VM is no longer declared as fault tolerant");
CLUSTERD_NOTICE(secondary_node_unfit, (node, reason), "{node} cannot be used: {reason}");
CLUSTERD_NOTICE(secondary_room_needed, (vm), "{vm} needs its memory");
CLUSTERD_NOTICE(secondary_cancelled, (), "the synchronization was cancelled");

// Why a VM has no secondary.
CLUSTERD_NOTICE(unprotected_until_restart, (vm),
                "it was not started with fault tolerance. Run `clusterctl vm restart {vm}`");
CLUSTERD_NOTICE(unprotected_changed_devices, (vm),
                "its devices were changed outside clusterd. Declare them (see `clusterctl vm diff "
                "{vm}`), and restart it");
CLUSTERD_NOTICE(unprotected_other_disk, (vm),
                "its declaration names another disk file than the one that it was started with. "
                "Run `clusterctl vm restart {vm}`");
CLUSTERD_NOTICE(unprotected_vm_busy, (), "the guest is not running, or has an open operation");
CLUSTERD_NOTICE(unprotected_cleanup, (node, problem),
                "the last secondary on {node} has not been removed yet{problem:? (%)}");
CLUSTERD_NOTICE(unprotected_backoff, (problem),
                "the next attempt is delayed, because the last one failed{problem:?: %}");
CLUSTERD_NOTICE(unprotected_retrying, (progress, problem),
                "{progress}, after several failures{problem:? (%)}");
CLUSTERD_NOTICE(unprotected_changes_pending, (), "a declared change is being applied first");
CLUSTERD_NOTICE(unprotected_booting, (), "a secondary is added when the guest has booted");
CLUSTERD_NOTICE(unprotected_may_stall, (reason),
                "the guest may be stalled until the cluster can act: {reason}");
CLUSTERD_NOTICE(
    unprotected_unfenceable, (node),
    "the other nodes could not confirm the death of {node}, or could not act without it");
CLUSTERD_NOTICE(
    unprotected_not_declared, (vm),
    "the key was removed. Until `clusterctl vm restart {vm}`, only a drain can move it");
CLUSTERD_NOTICE(unprotected_no_node, (reason), "no node can run a secondary: {reason}");
CLUSTERD_NOTICE(unprotected_not_reported, (node), "{node} does not report on the pair");

// Progress, the history and the alarm.
CLUSTERD_NOTICE(secondary_starting, (vm, node), "A secondary of {vm} is starting on {node}");
CLUSTERD_NOTICE(secondary_copying, (vm, node, percent),
                "The secondary of {vm} on {node} is being synchronized ({percent}%)");
CLUSTERD_NOTICE(secondary_synchronized, (vm, node), "{vm} is protected by a secondary on {node}");
CLUSTERD_NOTICE(secondary_voided, (vm, node, reason),
                "{vm} has lost its secondary on {node}: {reason}");
CLUSTERD_NOTICE(primary_ended, (vm, node, reason),
                "The primary of {vm} on {node} has ended: "
                "{reason}");
CLUSTERD_NOTICE(takeover_pending, (vm, node), "The secondary of {vm} on {node} is taking over");
CLUSTERD_NOTICE(takeover_completed, (vm, node), "{vm} continues on {node} without a restart");
CLUSTERD_NOTICE(takeover_failed, (vm, node, reason),
                "{vm} will be restarted, because its secondary on {node} could not take "
                "over{reason:?: %}");
CLUSTERD_NOTICE(paused_for_checkpoint, (),
                "paused by a checkpoint that its secondary has not confirmed, or outside clusterd");
CLUSTERD_NOTICE(primary_not_disconnected, (vm, problem),
                "Cannot disconnect {vm} from its void secondary yet: {problem}");
CLUSTERD_NOTICE(alarm_vm_not_fault_tolerant, (vm, reason),
                "{vm} has no synchronized secondary, so a failure would restart it{reason:?: %}");

}  // namespace clusterd::notice
