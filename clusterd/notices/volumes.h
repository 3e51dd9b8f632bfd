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

// ---- Progress ----

CLUSTERD_NOTICE(volume_job_queued, (volume), "{volume} waits for a node");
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
CLUSTERD_NOTICE(volumes_none_unused, (), "No volume is unused");
CLUSTERD_NOTICE(storage_unreachable_from, (storage, node, detail),
                "{node} cannot use {storage}: {detail}");
CLUSTERD_NOTICE(storage_unchecked_from, (storage, nodes),
                "{storage} has not been checked from {nodes}");
CLUSTERD_NOTICE(storage_none_declared, (),
                "No storage is declared. See the section `storage` in the configuration reference");

}  // namespace clusterd::notice
