// Notices about failover readiness.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a node is not ready for a VM. `kind` is a NeedKind, such as bridge or writable_file.
CLUSTERD_NOTICE(need_missing, (kind, name, detail), "{kind} {name} is missing{detail:? (%)}");
CLUSTERD_NOTICE(need_inactive, (kind, name, detail), "{kind} {name} is not active{detail:? (%)}");
CLUSTERD_NOTICE(need_no_access, (kind, name, detail),
                "QEMU may not open {kind} {name}{detail:? (%)}");
CLUSTERD_NOTICE(need_read_only, (kind, name, detail), "{kind} {name} is read-only{detail:? (%)}");
CLUSTERD_NOTICE(need_unreachable, (kind, name, detail),
                "{kind} {name} is unreachable{detail:? (%)}");
CLUSTERD_NOTICE(need_no_uplink, (kind, name, detail),
                "{kind} {name} has no working uplink{detail:? (%)}");
CLUSTERD_NOTICE(need_in_use, (kind, name, detail), "{kind} {name} is in use{detail:? (%)}");
CLUSTERD_NOTICE(need_rejected, (detail), "libvirt rejects the domain XML{detail:? (%)}");
CLUSTERD_NOTICE(need_insufficient, (size, page_kib),
                "the node has less than {size} of free huge pages{page_kib:? of % KiB}");
CLUSTERD_NOTICE(need_unsuitable, (kind, name, detail),
                "{kind} {name} cannot be used{detail:? (%)}");
CLUSTERD_NOTICE(need_contended, (),
                "the free huge pages suffice for this VM, but not for all VMs of its node");
CLUSTERD_NOTICE(need_check_timeout, (kind, name), "the check of {kind} {name} does not return");
CLUSTERD_NOTICE(need_undetermined, (kind, name, detail),
                "{kind} {name} could not be checked{detail:? (%)}");
CLUSTERD_NOTICE(need_storage_unproven, (name, detail),
                "{name} is not proven to be the storage on which the VM last ran{detail:? (%)}");
CLUSTERD_NOTICE(need_different_storage, (name, vm),
                "{name} is not the storage on which {vm} last ran. Mount the shared storage, or "
                "run `clusterctl vm accept-storage {vm} --node NODE` if the disk was moved. "
                "A scratch disk whose content may be lost at every stop needs <transient/> in the "
                "domain XML");
CLUSTERD_NOTICE(need_lacks_plan, (name, plan, vm),
                "{name} belongs to the recovery plan {plan}, so the other site may be running "
                "{vm}. Declare that plan, or run `clusterctl vm accept-storage {vm} --node NODE` "
                "if that site is gone");
CLUSTERD_NOTICE(need_replaced, (name, successor, vm),
                "{vm} may have been switched from {name} to {successor}, which then has the newer "
                "data. Declare that disk, or run `clusterctl vm accept-storage {vm} --node NODE` "
                "to keep this one");
CLUSTERD_NOTICE(need_partly_restored, (name, vm),
                "a restore has not finished writing {name}. Restore {vm} again, or run "
                "`clusterctl vm accept-storage {vm} --node NODE` if the disk was repaired");
CLUSTERD_NOTICE(need_outdated_copy, (name, vm),
                "{name} is an earlier copy of the disk that {vm} last wrote. Provide the current "
                "storage, or run `clusterctl vm accept-storage {vm} --node NODE` to lose the later "
                "writes");
CLUSTERD_NOTICE(need_not_checked, (), "the node has not checked the resources of the VM yet");

// The checks on which the reserve still depends.
CLUSTERD_NOTICE(checking_vm, (vm, node), "checking whether {node} can start {vm}");
CLUSTERD_NOTICE(checking_fence_device, (device, node),
                "checking the fence device {device} of {node}");

// Why a start, a restore or a replica is blocked.
CLUSTERD_NOTICE(disk_has_alias, (disk, other, node),
                "on {node}, {disk} or one of its backing files is also a disk or a backing file of "
                "{other}, and one of the VMs writes to it. Give each VM its own disk");

CLUSTERD_NOTICE(excluded_not_ready, (problems), "{problems:*; }");
CLUSTERD_NOTICE(explain_not_verified, (problems), "not verified, so it ranks last: {problems:*; }");
CLUSTERD_NOTICE(start_waits_for_checks, (node), "waiting for {node} to check the VM's resources");

// Alarms, history events and replies.
CLUSTERD_NOTICE(node_not_ready, (node, problem), "on {node}, {problem}");
// `others` counts the VMs that `vms` omits. `example` is the problem of the first VM on one node.
CLUSTERD_NOTICE(alarm_vm_node_not_ready, (vms, others, nodes, kind, cause, example),
                "{vms}{others:? and % more} cannot start on {nodes} ({kind}, {cause}): {example}");
CLUSTERD_NOTICE(alarm_vm_readiness_unknown, (vms, others, nodes, kind, cause, example),
                "A failover of {vms}{others:? and % more} to {nodes} is not verified ({kind}, "
                "{cause}): {example}");
CLUSTERD_NOTICE(alarm_vm_no_ready_node, (vm, problems),
                "No other node is ready to start {vm}: {problems:*; }");
CLUSTERD_NOTICE(
    alarm_uplink_down, (node, problem),
    "VMs on {node} cannot reach their network: {problem}. Check the cable and the switch port");
CLUSTERD_NOTICE(
    disks_out_of_reach, (vm, problems),
    "no node that is online is known to have the current disks of {vm}: {problems:*; }");
CLUSTERD_NOTICE(replica_out_of_reach, (vm, node, problem),
                "the receiving node {node} cannot open the replica of {vm}: {problem}");
CLUSTERD_NOTICE(vm_runs_on_different_storage, (vm, node),
                "{vm} runs on {node} from other storage than before. Its data may be outdated");
CLUSTERD_NOTICE(command_accept_storage, (vm, node),
                "The storage on {node} was accepted as the current storage of {vm}");
CLUSTERD_NOTICE(accept_storage_needs_node, (vm),
                "Use --node to name a node that has the current disks of {vm}");
CLUSTERD_NOTICE(accept_storage_vm_active, (vm, node),
                "{vm} may be running on {node}. Stop it before you accept the storage of another "
                "node");
CLUSTERD_NOTICE(progress_resource_checks, (nodes), "Waiting for the resource checks of {nodes}");

// Results of `clusterctl doctor`.
CLUSTERD_NOTICE(doctor_node_not_ready, (node, others, vms, problem),
                "{node} is not ready for {vms}{others:?, nor are % more nodes}: {problem}");
CLUSTERD_NOTICE(doctor_readiness_verified, (count),
                "Another node is verified to have the resources of {count:% VM|% VMs}");
CLUSTERD_NOTICE(doctor_recheck_failed, (cause),
                "The resources were not checked again, so these are earlier results: {cause}");

}  // namespace clusterd::notice
