// Notices about declared changes of running VMs (engine/vm/reconfigure).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Changes ----

CLUSTERD_NOTICE(change_memory, (from, to), "the change of memory from {from} to {to}");
CLUSTERD_NOTICE(change_vcpus, (from, to), "the change from {from} to {to:% vCPU|% vCPUs}");
CLUSTERD_NOTICE(change_disk_size, (disk, size), "the minimum size of {size} for {disk}");
CLUSTERD_NOTICE(change_attach, (device), "the addition of {device}");
CLUSTERD_NOTICE(change_detach, (device), "the removal of {device}");
CLUSTERD_NOTICE(change_device, (device), "the change of {device}");
CLUSTERD_NOTICE(change_domain, (), "the change of the domain's settings");

// ---- When they take effect ----

CLUSTERD_NOTICE(change_is_live, (change), "{change} takes effect without a restart");
CLUSTERD_NOTICE(change_is_delayed, (change, reason), "{change} is delayed: {reason}");
CLUSTERD_NOTICE(change_needs_restart, (change, reason), "{change} waits for a restart: {reason}");
CLUSTERD_NOTICE(
    change_removal_outstanding, (device),
    "{device} is declared again, but the guest may still release it until the VM restarts");
CLUSTERD_NOTICE(vm_changes_need_restart, (changes), "changes wait for a restart: {changes}");

// ---- Why they need a restart ----

CLUSTERD_NOTICE(live_unsupported, (), "it cannot be made while the guest runs");
CLUSTERD_NOTICE(live_no_memory_slots, (), "the VM was started without <maxMemory> and a NUMA cell");
CLUSTERD_NOTICE(live_out_of_range, (minimum, maximum),
                "the running guest can have at least {minimum} and at most {maximum}");
CLUSTERD_NOTICE(live_memory_step, (step), "a running guest accepts memory only in steps of {step}");
CLUSTERD_NOTICE(live_disk_replaced, (),
                "a disk that the guest writes is never replaced or moved while it runs");
CLUSTERD_NOTICE(live_system_disk, (), "the disk may be the guest's system disk");
CLUSTERD_NOTICE(live_resource_inactive, (resource),
                "the resource {resource} is not active on the VM's node");
CLUSTERD_NOTICE(live_drift_discarded, (), "it undoes a change that was made with virsh");
CLUSTERD_NOTICE(live_device_ejected, (), "the guest or an administrator has removed the device");
CLUSTERD_NOTICE(live_failed, (error), "{error}");
CLUSTERD_NOTICE(live_not_released, (), "the guest has not released the device");
CLUSTERD_NOTICE(live_not_online, (), "the guest agent has not brought the new hardware online");
CLUSTERD_NOTICE(live_no_reply, (), "libvirt has not reported the result");
CLUSTERD_NOTICE(live_not_observed, (),
                "libvirt has accepted the change, but the device differs from its declaration");

// ---- Why they are delayed ----

CLUSTERD_NOTICE(live_vm_not_steady, (),
                "the VM is paused, unmanaged or busy, or its node is not available");
CLUSTERD_NOTICE(live_waits_for_task, (task, kind), "task {task} ({kind:task}) must end first");
CLUSTERD_NOTICE(live_waits_for_device, (device),
                "{device} may replace it, and cannot be attached now");
CLUSTERD_NOTICE(live_waits_for_agent, (),
                "the guest agent, which brings the new hardware online, does not respond yet");
CLUSTERD_NOTICE(live_disk_not_attached, (), "the disk is not attached yet");
CLUSTERD_NOTICE(live_node_full, (node, vm),
                "{node} lacks the capacity. Migrate {vm} or another VM of that node");

// ---- The task ----

CLUSTERD_NOTICE(reconfigure_progress, (vm, changes), "{vm} is being changed: {changes}");
CLUSTERD_NOTICE(reconfigure_done, (vm, change), "{vm}: {change} has taken effect");
CLUSTERD_NOTICE(
    reconfigure_offline, (vm, change),
    "{vm}: {change} is made, but no guest agent has brought the new hardware online yet");
CLUSTERD_NOTICE(reconfigure_failed, (vm, change, reason),
                "{vm}: {change} has failed, and is not tried again until a restart: {reason}");
CLUSTERD_NOTICE(reconfigure_not_due, (vm), "{vm}: the changes are no longer due");

// ---- Findings of `apply` ----

CLUSTERD_NOTICE(config_disk_size_target, (disk),
                "the domain has no writable, unshared disk with the target {disk}");

}  // namespace clusterd::notice
