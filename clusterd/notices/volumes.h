// Notices about volumes and their tasks, and those of `clusterctl storage`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Rejections ----

CLUSTERD_NOTICE(volume_storage_unknown, (storage), "There is no storage {storage}");
CLUSTERD_NOTICE(volume_unknown, (volume),
                "There is no volume {volume}. `clusterctl storage volumes` lists them");
CLUSTERD_NOTICE(volume_not_declared, (volume), "The LUN or the mirror {volume} is not declared");
CLUSTERD_NOTICE(volume_recorded, (volume), "The volume {volume} exists already");
CLUSTERD_NOTICE(volume_busy, (volume, task), "Task {task} is working on the volume {volume}");
CLUSTERD_NOTICE(volume_in_use, (volume, vm), "The volume {volume} is a disk of {vm}");
CLUSTERD_NOTICE(volume_in_snapshot, (volume, vm, snapshot),
                "The volume {volume} is part of a snapshot. Run `clusterctl vm snapshot delete "
                "{vm} {snapshot}` first");
CLUSTERD_NOTICE(volume_in_work, (volume, worker), "{worker} is working with the volume {volume}");
CLUSTERD_NOTICE(volume_is_base, (volume, disk, vm),
                "{disk}{vm:?, a disk of %,} depends on the volume {volume}");
CLUSTERD_NOTICE(volume_unchecked, (volume, cause),
                "It is not known whether anything depends on the volume {volume}: {cause}");
CLUSTERD_NOTICE(volume_needs_sound_node, (volume, nodes),
                "No node may write the new volume {volume}: {nodes:*; }");
CLUSTERD_NOTICE(volume_image_in_use, (image, vm),
                "{image} cannot be copied while {vm} may be writing to it");
CLUSTERD_NOTICE(volume_is_mirror, (mirror),
                "clusterd does not delete the data of a mirror. Run `clusterctl delete mirror "
                "{mirror}`, and remove its logical volumes on both nodes with `lvremove`");
CLUSTERD_NOTICE(volume_too_many_jobs, (limit),
                "{limit} volumes are being created or deleted already. Try again later");
CLUSTERD_NOTICE(volume_too_many_records, (),
                "The cluster cannot record any more volumes. Delete some of those that "
                "`clusterctl storage volumes --unused` lists");
CLUSTERD_NOTICE(volume_deletion_begun, (volume), "The deletion of {volume} has already begun");

// ---- Why a volume has not been checked ----

CLUSTERD_NOTICE(survey_needs_upgrade, (), "the nodes check that once all of them are upgraded");
CLUSTERD_NOTICE(survey_awaited, (nodes), "the check on {nodes} has not ended");
CLUSTERD_NOTICE(survey_without_nodes, (), "no node that runs VMs is online");
CLUSTERD_NOTICE(survey_failed, (node, cause), "the check on {node} has failed: {cause}");
CLUSTERD_NOTICE(survey_storage_unread, (storage, cause), "no node can read {storage}: {cause}");
CLUSTERD_NOTICE(survey_disk_unreadable, (disk, vm, cause),
                "no node can read the disk {disk} of {vm}: {cause}. Start {vm} once, or delete it");
CLUSTERD_NOTICE(survey_disk_absent, (disk, vm),
                "the disk {disk} of {vm} may be on an absent node or an inactive resource. Start "
                "{vm} once, or delete it");

// ---- Progress ----

CLUSTERD_NOTICE(volume_job_queued, (volume), "{volume} waits for a node");
CLUSTERD_NOTICE(volume_job_awaits_survey, (volume),
                "{volume} waits until the nodes have checked that nothing depends on it");
CLUSTERD_NOTICE(volume_job_awaits_mirror, (volume),
                "{volume} waits until both copies of its mirror are connected. See `clusterctl "
                "mirror list`");
CLUSTERD_NOTICE(volume_job_awaits_node, (volume, node),
                "{volume} waits until {node}, which was working on it, returns or is confirmed "
                "dead");
CLUSTERD_NOTICE(volume_creating, (volume, node, percent),
                "{node} is creating {volume} ({percent}%)");
CLUSTERD_NOTICE(volume_deleting, (volume, node), "{node} is deleting {volume}");

// ---- Results ----

CLUSTERD_NOTICE(volume_created, (volume, size, vm),
                "Created the volume {volume} ({size}) for {vm}");
CLUSTERD_NOTICE(volume_found, (volume, size, vm),
                "{vm} gets the existing volume {volume} ({size}), which keeps its data");
CLUSTERD_NOTICE(volume_deleted, (volume), "Deleted the volume {volume}");
CLUSTERD_NOTICE(volume_unexpected, (volume),
                "The volume {volume} already has data, but this cluster has no record of it. Make "
                "sure that nothing else uses it, and add --reuse-volumes to keep that data");
CLUSTERD_NOTICE(volume_missing, (volume), "The volume {volume} does not exist");
CLUSTERD_NOTICE(volume_vanished, (volume),
                "The volume {volume} is missing. It is not created again, because a VM has had "
                "this disk. Check that its storage is mounted, or name another `volume`");
CLUSTERD_NOTICE(volume_job_failed, (volume, action, nodes, detail),
                "Cannot {action} the volume {volume} on {nodes}: {detail}");
CLUSTERD_NOTICE(volume_job_spared_nodes, (failure, nodes),
                "{failure}. No other node may write a new volume: {nodes:*; }. If only such a node "
                "has the image, copy it to another one, and repeat the command there");
CLUSTERD_NOTICE(volume_job_cancelled, (volume), "The work on {volume} was cancelled");

// ---- clusterctl ----

CLUSTERD_NOTICE(volume_will_be_created, (volume, size, image),
                "{volume} will be created{size:? with %}{image:? from %}");
CLUSTERD_NOTICE(volume_will_be_reused, (volume),
                "{volume} is an existing volume, and keeps its data");
CLUSTERD_NOTICE(config_volume_used_before, (volume, vm),
                "{volume} still has the data of {vm}, so it would not be filled again. To start "
                "afresh, run `clusterctl storage delete {volume}`. To keep the data, add "
                "--reuse-volumes");
CLUSTERD_NOTICE(volumes_kept, (volumes, mirrors),
                "No VM was changed. These are kept for the next attempt:{volumes:? the volumes %.}"
                "{mirrors:? the mirrors %.} See `clusterctl storage volumes --unused`");
CLUSTERD_NOTICE(ctl_edit_generated, (vm),
                "The XML of {vm} is generated from its YAML. Omit --xml. To use your own XML "
                "instead, start from `clusterctl vm export {vm}`, and declare it with `domain`");
CLUSTERD_NOTICE(volume_name_invalid, (name),
                "Invalid volume \"{name}\": expected STORAGE/NAME, as `clusterctl storage volumes` "
                "lists it");
CLUSTERD_NOTICE(volume_deletion_warning, (volumes),
                "This destroys all data of {volumes}, and cannot be undone");
CLUSTERD_NOTICE(removal_snapshots, (vm, snapshots),
                "the {snapshots:snapshot|snapshots} {snapshots} of {vm}");
CLUSTERD_NOTICE(ctl_ends_snapshots, (vm, snapshots),
                "{vm} loses its {snapshots:snapshot|snapshots} {snapshots}");
CLUSTERD_NOTICE(volumes_unchecked, (count, reason),
                "Volumes that have not been checked: {count}. {reason}");
CLUSTERD_NOTICE(volumes_none_unused, (), "No volume is unused");
CLUSTERD_NOTICE(storage_unreachable_from, (storage, node, detail),
                "{node} cannot use {storage}: {detail}");
CLUSTERD_NOTICE(storage_unchecked_from, (storage, nodes),
                "{storage} has not been checked from {nodes}");
CLUSTERD_NOTICE(storage_none_declared, (),
                "No storage is declared. See the section `storage` in the configuration reference");

// The use of a guest's block device by a host. `use` lists volumes, arrays and mount points.
CLUSTERD_NOTICE(alarm_host_uses_disk, (node, device, use),
                "{node} uses the content of the guest disk {device} ({use}), and can corrupt it. "
                "Stop the VM, and then release the disk on {node} with `umount`, `vgchange -an` or "
                "`mdadm --stop`");
CLUSTERD_NOTICE(alarm_disks_unguarded, (node, problem),
                "{node} may activate the volume groups inside the disks of guests: {problem}");
CLUSTERD_NOTICE(plan_host_uses_disk, (node, device, use),
                "{node} uses the content of {device} ({use}), so no guest may write to it. If "
                "this is the right device, release it there with `umount`, `vgchange -an` or "
                "`mdadm --stop`");

}  // namespace clusterd::notice
