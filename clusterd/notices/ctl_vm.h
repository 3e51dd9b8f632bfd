// Notices of `clusterctl vm snapshot`, `vm resize` and `vm clone`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(snapshots_none, (), "There are no snapshots");
CLUSTERD_NOTICE(snapshot_description_invalid, (limit),
                "The description must be one line of at most {limit} bytes");
CLUSTERD_NOTICE(revert_warning, (vm, time),
                "{vm} will be powered off if it runs, and loses everything that it has written "
                "since {time}");
CLUSTERD_NOTICE(revert_keeps_disks, (disks),
                "The snapshot lacks {disks}, so the revert does not change that data");

CLUSTERD_NOTICE(resize_needs_size, (), "The command needs --memory, --vcpus or --disk");
CLUSTERD_NOTICE(resize_invalid_size, (value),
                "Invalid size \"{value}\": expected a number and a unit, such as 4GiB or +512MiB");
CLUSTERD_NOTICE(resize_invalid_disk, (value),
                "Invalid disk \"{value}\": expected a target and a size, such as vda=50GiB");
CLUSTERD_NOTICE(resize_unknown_disk, (vm, target), "{vm} declares no writable disk {target}");
CLUSTERD_NOTICE(resize_needs_xml, (vm),
                "The memory and the vCPUs of {vm} are declared in its own XML. Change them there, "
                "or with `clusterctl edit vm {vm} --xml`");
CLUSTERD_NOTICE(resize_of_mirror, (target, mirror),
                "The disk {target} is the mirror {mirror}. Change the `size` of that, for example "
                "with `clusterctl edit mirror {mirror}`");
CLUSTERD_NOTICE(resize_size_unknown, (target),
                "The disk {target} has no declared size to add to. Give the new size without +");
CLUSTERD_NOTICE(resize_would_shrink, (target, size),
                "The disk {target} has {size}, and a disk never shrinks");
CLUSTERD_NOTICE(resize_needs_restart, (vm),
                "The rest takes effect at the next start, such as `clusterctl vm restart {vm}`");
CLUSTERD_NOTICE(resize_update_files, (vm, keys),
                "Set these keys of vms.{vm} in your files, or the next `apply` declares the former "
                "size again: {keys}");

CLUSTERD_NOTICE(clone_needs_hardware, (vm),
                "{vm} has its own XML, which cannot be cloned. Back it up, and run `clusterctl "
                "backup restore {vm} --as NAME`");
CLUSTERD_NOTICE(clone_no_network, (vm, address), "{vm} has no interface for the address {address}");
CLUSTERD_NOTICE(clone_snapshot_exists, (vm, snapshot, clone),
                "An earlier clone has left the snapshot {snapshot} of {vm}. To complete that "
                "clone, apply {clone}.yaml, or add --snapshot {snapshot}. Otherwise delete the "
                "snapshot");
CLUSTERD_NOTICE(clone_awaits_others, (vm), "Waiting until other clones of {vm} are complete");
CLUSTERD_NOTICE(clone_snapshot_remains, (vm, snapshot),
                "When the clone is complete, run `clusterctl vm snapshot delete {vm} {snapshot}`");
CLUSTERD_NOTICE(clone_keeps_guest_identity, (clone, vm),
                "Warning: {vm} has no cloud-init data, so the guest of {clone} has its host name, "
                "its keys and any static address. Change them before both share a network");
CLUSTERD_NOTICE(clone_is_stopped, (clone),
                "{clone} is stopped. Start it with `clusterctl vm start {clone}`");

}  // namespace clusterd::notice
