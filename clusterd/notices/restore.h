// Notices about restores (engine/data/restore, and `clusterctl backup restore`).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- History, and the replies to a restore request ----

CLUSTERD_NOTICE(restore_requested, (vm, point, repository),
                "{vm} will be restored from the point {point} in {repository}");
CLUSTERD_NOTICE(restore_completed, (vm, point), "{vm} was restored from the point {point}");
CLUSTERD_NOTICE(restore_failed, (vm, reason),
                "The restore of {vm} failed before it changed any disk: {reason}");
CLUSTERD_NOTICE(restore_failed_partly, (vm, reason),
                "The restore of {vm} failed, and its disks may be partly written: {reason}. The VM "
                "does not start until a restore has succeeded");
CLUSTERD_NOTICE(restore_merge_failed, (vm, reason, delay),
                "The instant restore of {vm} was interrupted: {reason}. The guest's writes are "
                "kept, and the copy continues in {delay}");
CLUSTERD_NOTICE(restore_abandoned, (vm, reason),
                "The instant restore of {vm} will not continue, because {reason}. Its overlays "
                "keep the guest's writes until the next restore of those disks");
CLUSTERD_NOTICE(restore_vm_deleted, (), "the VM was deleted");
CLUSTERD_NOTICE(restore_disks_replaced, (), "the content of its disks was replaced");
CLUSTERD_NOTICE(restore_boot_skipped, (vm, reason),
                "{vm} cannot boot from the repository, and is restored first: {reason}");
CLUSTERD_NOTICE(restore_guest_survived, (vm, reason),
                "The restore of {vm} has changed no disk, and its guest is still running. It "
                "failed for this reason: {reason}");
CLUSTERD_NOTICE(restore_disks_accepted, (vm),
                "An operator confirmed that the partly restored disks of {vm} are usable");
CLUSTERD_NOTICE(restore_chain_dropped, (vm, disk),
                "The restored disk {disk} of {vm} has all of its data, and no longer uses a "
                "backing file");
CLUSTERD_NOTICE(restore_disk_larger, (target, size),
                "The restored disk {target} has the {size} of its device, which is more than at "
                "the point. The rest reads as zeros");
CLUSTERD_NOTICE(restore_medium_ejected, (vm, medium),
                "{medium} is missing, so the restored VM {vm} starts with an empty drive");

// ---- Why a restore is rejected or fails ----

CLUSTERD_NOTICE(restore_in_progress, (vm),
                "{vm} is being restored. Wait for the result, or run `clusterctl backup cancel "
                "{vm}`");
CLUSTERD_NOTICE(restore_vm_unmanaged, (vm),
                "{vm} is unmanaged, so the cluster cannot keep it stopped during a restore. Run "
                "`clusterctl vm manage {vm}` first");
CLUSTERD_NOTICE(restore_repository_unknown, (repository),
                "the repository {repository} is not declared");
CLUSTERD_NOTICE(restore_disk_changed, (vm, target, source),
                "{source} is not the writable disk {target} of {vm}. Repeat the command to restore "
                "the current disks");
CLUSTERD_NOTICE(restore_disk_of_other_vm, (disk, other),
                "{other} also uses {disk}, and a restore never writes to the disk of another VM. "
                "Omit the disk with --skip, or restore a copy with --as");
CLUSTERD_NOTICE(restore_needs_overwrite, (vm),
                "{vm} is running, and the request does not allow its disks to be overwritten");
CLUSTERD_NOTICE(restore_would_lose_writes, (vm),
                "the instant restore of {vm} is unfinished, and its overlays hold everything that "
                "the guest has written since. To give that up, add --discard-writes");
CLUSTERD_NOTICE(restore_instant_while_held, (vm),
                "an instant restore starts {vm}, but the original may still be running. When it is "
                "off, add --original-is-off, or release the VM if it is held");
CLUSTERD_NOTICE(
    restore_stop_first, (vm),
    "{vm} runs from its unfinished instant restore. Run `clusterctl vm stop {vm}` first");
CLUSTERD_NOTICE(restore_guest_appeared, (), "the guest was started outside the cluster's control");
CLUSTERD_NOTICE(restore_no_room, (),
                "the cluster state has no room for another unfinished restore. Wait until others "
                "have finished");
CLUSTERD_NOTICE(restore_nothing_to_accept, (vm), "{vm} has no partly restored disk");
CLUSTERD_NOTICE(restore_not_requested, (vm), "no restore of {vm} is waiting");
CLUSTERD_NOTICE(restore_guest_not_settled, (vm),
                "{vm} is starting, stopping or migrating, or its state is unknown");
CLUSTERD_NOTICE(restore_resource_failed, (resource, problem),
                "the resource {resource} did not start: {problem}");
CLUSTERD_NOTICE(restore_node_died, (node), "{node} failed");
CLUSTERD_NOTICE(restore_withdrawn, (), "it was cancelled before it began");
CLUSTERD_NOTICE(restore_node_excluded, (node, reason), "{node}: {reason}");
CLUSTERD_NOTICE(restore_has_no_node, (reasons), "no node can restore it ({reasons})");

// ---- Status ----

CLUSTERD_NOTICE(progress_restore, (vm, state), "{vm}: {state}");
CLUSTERD_NOTICE(restore_waiting, (point), "its restore from the point {point} is about to begin");
CLUSTERD_NOTICE(restore_blocked, (point, reason),
                "its restore from the point {point} cannot begin: {reason}");
CLUSTERD_NOTICE(restore_writing, (point), "its disks are being restored from the point {point}");
CLUSTERD_NOTICE(restore_runs_from_repository, (point),
                "its instant restore from the point {point} is unfinished, so it can neither move "
                "nor be restarted before the copy has ended");
CLUSTERD_NOTICE(restore_last_attempt, (state, reason),
                "{state}; its last attempt failed: {reason}");
CLUSTERD_NOTICE(disk_partly_restored, (disk, vm),
                "the disk {disk} is only partly restored. Repeat the restore of {vm}");
CLUSTERD_NOTICE(hold_cause_restored, (), "the VM was declared from a restore point");

// ---- clusterctl ----

CLUSTERD_NOTICE(ctl_restore_not_confirmed, (vm),
                "Nothing was restored. A restore of {vm} in place needs a confirmation: enter the "
                "name of the VM, or add --overwrite");
CLUSTERD_NOTICE(ctl_restore_name_taken, (vm),
                "A VM named {vm} exists already. Choose another name with --as, or delete that "
                "VM first");
CLUSTERD_NOTICE(ctl_restore_other_uuid, (vm, uuid),
                "The point belongs to another VM named {vm} (UUID {uuid}). Restore it with --as");
CLUSTERD_NOTICE(ctl_restore_uuid_taken, (vm),
                "The point belongs to the VM that is now named {vm}. Restore that VM, or a copy "
                "with --as");
CLUSTERD_NOTICE(ctl_restore_disk_missing, (vm, target),
                "The point has the disk {target}, which {vm} no longer declares. Declare the disk "
                "again, restore a copy with --as, or omit it with --skip {target}");
CLUSTERD_NOTICE(ctl_restore_keep_unconfirmed, (vm, target),
                "Nothing was restored. {vm} has the disk {target}, which its guest did not have at "
                "the point. Remove it from the declaration, or add --keep {target} to leave it "
                "attached as it is");
CLUSTERD_NOTICE(ctl_restore_cannot_keep, (vm, target),
                "Invalid --keep {target}: {vm} has no such disk, or the point has its content. To "
                "leave such a disk as it is, use --skip");
CLUSTERD_NOTICE(ctl_restore_disk_kept, (target, source),
                "The disk {target} ({source}) is not restored, and keeps its current content");
CLUSTERD_NOTICE(ctl_restore_disk_omitted, (target),
                "The restored VM lacks the disk that was {target} at the point");
CLUSTERD_NOTICE(ctl_restore_disk_retargeted, (target, now),
                "The disk that was {target} at the point is now attached as {now}");
CLUSTERD_NOTICE(ctl_restore_device_size, (source, size),
                "If {source} is a raw disk of more than {size}, the guest sees a larger disk than "
                "at the point, and the rest is overwritten with zeros");
CLUSTERD_NOTICE(ctl_restore_disk_grows, (target, size, declared),
                "The disk {target} had {size} at the point, and grows to the {declared} of its "
                "`disk_sizes` when the VM runs");
CLUSTERD_NOTICE(ctl_restore_read_only_differs, (target),
                "The read-only disk {target} was added, removed or replaced since the point");
CLUSTERD_NOTICE(ctl_restore_point_incomplete, (vm, point, disks),
                "Nothing was restored. The newest point of {vm}, {point}, lacks declared disks "
                "({disks}). Choose a point from `clusterctl backup list {vm}`, and pass its id");
CLUSTERD_NOTICE(ctl_restore_other_disk, (vm, target, source, original),
                "The disk {target} of {vm} is {source}, but the point was taken from {original}. "
                "If you have moved or copied the disk there, add --disk {target}={source}, which "
                "overwrites it. If it has other data that must stay, add --skip {target}");
CLUSTERD_NOTICE(ctl_restore_unknown_target, (target), "The point has no disk {target}");
CLUSTERD_NOTICE(ctl_restore_no_disk, (), "No disk is left to restore");
CLUSTERD_NOTICE(ctl_restore_invalid_disk, (value),
                "Invalid --disk \"{value}\": expected a target and a source, such as "
                "vda=/srv/web.qcow2");
CLUSTERD_NOTICE(ctl_restore_declared, (vm),
                "{vm} is declared, so its declaration determines the disks. Change it with "
                "`clusterctl apply`, or restore a copy with --as");
CLUSTERD_NOTICE(ctl_restore_invalid_domain, (vm, error),
                "Cannot declare {vm} from the restore point: {error}");
CLUSTERD_NOTICE(ctl_restore_needs_repository, (),
                "The nodes read only declared repositories. Declare this one under `repositories`, "
                "and pass its name to --repository");
CLUSTERD_NOTICE(ctl_restore_device_omitted, (device),
                "The new VM is declared without the device {device} of the original");
CLUSTERD_NOTICE(ctl_restore_dropped, (parts),
                "A restore point can be forged, so the new VM is declared without these parts of "
                "it: {parts}. Review them with --dry-run; --trust-point keeps them");
CLUSTERD_NOTICE(ctl_restore_disk_unnamed, (target),
                "A restore point can be forged, so it does not choose where the disk {target} is "
                "written. Add --disk {target}=PATH, or review the point with --dry-run "
                "--trust-point");
CLUSTERD_NOTICE(ctl_restore_bridge_untrusted, (network),
                "The restore point connects the VM to the network {network}. If that is intended, "
                "add --allow-bridge {network}");
CLUSTERD_NOTICE(ctl_restore_secret_untrusted, (device),
                "{device} is encrypted with a secret that the restore point selects. Review the "
                "point with --dry-run --trust-point");
CLUSTERD_NOTICE(ctl_restore_format_untrusted, (target, format),
                "The restore point gives the disk {target} the format {format}, which could make "
                "QEMU open other files. Review the point with --dry-run --trust-point");
CLUSTERD_NOTICE(ctl_restore_other_name, (vm, name),
                "The point of {vm} declares a VM named {name}. Restore it with --as, or select it "
                "by its UUID");
CLUSTERD_NOTICE(ctl_restore_domain_exists, (vm, node),
                "{node} has an undeclared domain with the UUID of {vm}, which the restore would "
                "stop. Remove that domain, or restore a copy with --as");
CLUSTERD_NOTICE(ctl_restore_keeps_firmware, (vm),
                "{vm} keeps its UEFI variables and its TPM state, because a disk is skipped. To "
                "restore them too, add --with-firmware");
CLUSTERD_NOTICE(ctl_restore_would_write, (target, disk),
                "The disk {target} would be written to {disk}");
CLUSTERD_NOTICE(ctl_restore_dry_run, (vm, point),
                "{vm} would be restored from the point {point}. Nothing was changed");
CLUSTERD_NOTICE(ctl_restore_name_omitted, (key, name),
                "The new VM is declared without {name} in `{key}`, because this cluster does not "
                "declare {name}");
CLUSTERD_NOTICE(ctl_restore_invalid_name, (name), "\"{name}\" cannot identify a VM");
CLUSTERD_NOTICE(ctl_restore_redeclared, (vm),
                "Another command has changed the declaration of {vm} meanwhile");
CLUSTERD_NOTICE(ctl_restore_copy_stopped, (vm),
                "{vm} is stopped. Its guest has the host name and the static addresses of the "
                "original. Start it with `clusterctl vm start {vm}`");
CLUSTERD_NOTICE(ctl_restore_held, (vm),
                "{vm} has the UUID and the MAC addresses of the original. When the original is "
                "off, start the VM with `clusterctl vm release {vm}`");
CLUSTERD_NOTICE(ctl_restore_left_declared, (vm), "{vm} stays declared with `state: stopped`");

}  // namespace clusterd::notice
