// The alarms about backups, and the notices of `clusterctl backup`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Alarms. `vm` is empty for a prune and a check.
CLUSTERD_NOTICE(backup_never_succeeded, (vm, age, cause),
                "{vm} has no backup: none has succeeded in {age}{cause:?. %}");
CLUSTERD_NOTICE(backup_overdue, (vm, age, every, cause),
                "The newest backup of {vm} is {age} old, but one is due every {every}{cause:?. %}");
CLUSTERD_NOTICE(backup_job_overdue, (kind, vm, repository, age, cause),
                "No {kind:task}{vm:? of %} in {repository} has succeeded in {age}{cause:?. %}");
CLUSTERD_NOTICE(
    backup_failing, (kind, vm, repository, cause, detail, failures, advice),
    "The {kind:task}{vm:? of %} in {repository} has failed{failures:? % times in a row} "
    "({cause}){detail:?: %}{advice:?. %}");
CLUSTERD_NOTICE(
    alarm_backup_incomplete, (kind, vm, repository, cause, disks),
    "The newest {kind:task} of {vm} in {repository} is {cause}: the guest lacked declared "
    "disks ({disks}). If `clusterctl vm diff {vm}` shows them as pending, restart the "
    "VM. Otherwise attach them again, or remove them from the declaration. At a "
    "recovery site, `clusterctl apply --force {vm}` accepts their loss");
CLUSTERD_NOTICE(alarm_repository_damaged, (repository), "The repository {repository} is damaged");
CLUSTERD_NOTICE(alarm_point_damaged, (vm, repository),
                "A restore test could not read the data of {vm} in {repository}. Later restore "
                "points share that data, and may be unusable too");
CLUSTERD_NOTICE(alarm_restore_test_failed, (vm, reason),
                "The backups of {vm} may not be usable. {reason}");
CLUSTERD_NOTICE(alarm_backup_not_quiesced, (vm, detail),
                "{vm} could not be frozen for its newest backup: {detail}");
CLUSTERD_NOTICE(alarm_backup_not_copy_only, (vm, detail),
                "{vm} was frozen for its newest backup, although {detail}");
CLUSTERD_NOTICE(alarm_vm_without_backup, (vms, others),
                "{vms}{others:? and % more} {vms:has|have} no backup policy");
CLUSTERD_NOTICE(backup_guest_frozen, (vm, age),
                "A backup may have left the file systems of {vm} frozen for {age}. If the guest "
                "cannot write, run `virsh domfsthaw {vm}` on its node");

// Why a backup is not `ok`.
CLUSTERD_NOTICE(backup_unread, (vm, age),
                "No restore test has verified the backups of {vm} for {age}. Run `clusterctl "
                "backup test {vm}`");

// Why a job is late although none has failed.
CLUSTERD_NOTICE(backup_still_running, (job, node, age),
                "Job {job} has been running on {node} for {age}");
CLUSTERD_NOTICE(backup_not_started, (reason), "No job is running{reason:?: %}");

// The next step after a failure.
CLUSTERD_NOTICE(backup_advice_unreachable, (node),
                "Check the repository's server, and the network and credentials of {node}");
CLUSTERD_NOTICE(backup_advice_full, (repository),
                "Enlarge the repository, or reduce `keep` and run `clusterctl backup prune "
                "{repository}`");
CLUSTERD_NOTICE(backup_advice_damaged, (repository),
                "Restore points in {repository} may be unusable. Follow the runbook "
                "ClusterdBackupRepositoryDamaged");
CLUSTERD_NOTICE(backup_advice_mount, (node), "Check that the repository is mounted on {node}");
CLUSTERD_NOTICE(backup_advice_secret, (node), "Check the repository's secret files on {node}");
CLUSTERD_NOTICE(backup_advice_freeze, (),
                "Repair the guest agent, or accept crash-consistent points with `quiesce: try`");
CLUSTERD_NOTICE(backup_advice_scratch, (node), "Free or enlarge `scratch_dir` on {node}");

// clusterctl.
CLUSTERD_NOTICE(ctl_repository_failed, (repository, error, detail),
                "Cannot use the repository {repository} ({error}): {detail}");
CLUSTERD_NOTICE(ctl_repository_none, (),
                "No repository is declared. Declare one under `repositories`, or pass --repository "
                "LOCATION and --password-file FILE");
CLUSTERD_NOTICE(ctl_repository_unknown, (repository, declared),
                "The repository {repository} is not declared{declared:? (declared: %)}. A location "
                "needs --password-file");
CLUSTERD_NOTICE(ctl_repository_ambiguous, (repositories),
                "Choose one of the repositories {repositories} with --repository");
CLUSTERD_NOTICE(ctl_repository_secret_invalid, (),
                "Invalid value of --secret: expected VARIABLE=FILE");
CLUSTERD_NOTICE(ctl_repository_created, (repository),
                "Created the repository {repository}. Keep a copy of its password outside the "
                "cluster: nothing can be restored without it");
CLUSTERD_NOTICE(ctl_repository_exists, (repository),
                "The repository {repository} already exists, and its password is correct");
CLUSTERD_NOTICE(ctl_repository_has_points, (repository),
                "No repository was created: the cluster has stored restore points in {repository}, "
                "but this node does not find it. Mount its file system. If the repository is lost "
                "for good, pass --force");
CLUSTERD_NOTICE(ctl_delete_point_not_confirmed, (vm, point),
                "The restore point {point} was not deleted. Confirm with --confirm {vm}");
CLUSTERD_NOTICE(ctl_backup_job_detached, (job),
                "Job {job} may continue. Follow it with `clusterctl task wait {job}`");
CLUSTERD_NOTICE(doctor_repository_ok, (repository, points),
                "This node can read the repository {repository}, which has {points:% restore "
                "point|% restore points}");
CLUSTERD_NOTICE(doctor_repositories_unchecked, (),
                "The repositories were not checked, because only root can read their passwords");
CLUSTERD_NOTICE(doctor_point_missing, (vm, point, repository),
                "The newest restore point of {vm}, {point}, is not in the repository {repository} "
                "as this node sees it. Check that all nodes use the same storage");
CLUSTERD_NOTICE(doctor_copy_missing, (vm, point, repository),
                "The copy of the newest restore point of {vm}, {point}, is not in the repository "
                "{repository} as this node sees it. Check that all nodes use the same storage, and "
                "run `clusterctl backup copy {vm}`");
CLUSTERD_NOTICE(doctor_no_backup_policy, (vms), "No backup policy is declared for {vms}");

}  // namespace clusterd::notice
