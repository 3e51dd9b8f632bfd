// What scans and the nodes' checks have found about backup repositories.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Alarms.
CLUSTERD_NOTICE(
    alarm_point_missing, (vm, repository, point, reason),
    "The newest restore point of {vm} in {repository}, {point}, has vanished{reason:?. %}");
CLUSTERD_NOTICE(alarm_points_lost, (repository, points, example, noticed),
                "At least {points:% restore point has|% restore points have} vanished from "
                "{repository}, for example of {example}. This cluster has not removed them. The "
                "last loss was noticed at {noticed}");
CLUSTERD_NOTICE(alarm_repository_unusable, (repository, node, cause, detail),
                "{node} cannot use the repository {repository} ({cause}){detail:?: %}");
CLUSTERD_NOTICE(alarm_repository_space_low, (repository, node, free, total),
                "The repository {repository} has only {free} of {total} free on {node}");
CLUSTERD_NOTICE(alarm_repository_too_large, (repository, blobs, needed, allowed),
                "The index of the repository {repository} has {blobs} blobs. One job needs about "
                "{needed} of memory, but `backup_memory_per_node` is {allowed}. Start another "
                "repository");

// Warnings and events.
CLUSTERD_NOTICE(repository_shares_storage, (repository, vm, node),
                "On {node}, the repository {repository} is on the same storage as VMs that it "
                "protects, such as {vm}. One failure can destroy both the disks and their backups");
CLUSTERD_NOTICE(backup_point_unverified, (vm, repository, age),
                "The newest restore point of {vm} in {repository} was last verified {age} ago, "
                "because no scan has succeeded since");
CLUSTERD_NOTICE(backup_points_vanished, (repository, points, vms),
                "At least {points:% restore point has|% restore points have} vanished from "
                "{repository}. The affected VMs include {vms}");

}  // namespace clusterd::notice
