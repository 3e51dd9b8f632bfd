// Notices about backup policies, repositories and jobs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Errors in the configuration.
CLUSTERD_NOTICE(repository_unknown, (repository), "unknown repository \"{repository}\"");
CLUSTERD_NOTICE(repository_location_invalid, (),
                "invalid location: expected an absolute path, or a restic location such as "
                "sftp:user@host:/path or s3:https://host/bucket");
CLUSTERD_NOTICE(repository_location_secret, (),
                "the location contains a password. Declare credentials only under `secrets`");
CLUSTERD_NOTICE(repository_password_missing, (),
                "expected `password`, the path of a file with the repository's password");
CLUSTERD_NOTICE(repository_secret_invalid, (),
                "invalid name: expected `password`, or a credential that restic reads from its "
                "environment, such as AWS_ACCESS_KEY_ID");
CLUSTERD_NOTICE(repository_same_as, (repository),
                "the repository {repository} has the same location. Declare it once");
CLUSTERD_NOTICE(repository_copy_to_itself, (), "a repository cannot be copied to itself");
CLUSTERD_NOTICE(repository_in_use, (repository, job),
                "job {job} uses the repository {repository}, so it cannot be deleted or moved. "
                "Wait for the job, or run `clusterctl backup cancel {job}`");
CLUSTERD_NOTICE(backup_scratch_decrypted, (vm, disk),
                "the disk {disk} of {vm} is encrypted, but backups and restore tests write "
                "decrypted blocks of it to scratch_dir, and only the repository's password "
                "protects its restore points. Keep scratch_dir on an encrypted file system");
CLUSTERD_NOTICE(backup_window_invalid, (window),
                "invalid window \"{window}\": expected two different times and a time zone, such "
                "as \"22:00-06:00 UTC\" or \"22:00-06:00 UTC+01:00\". For a named zone, set "
                "cluster.time_zone and write \"22:00-06:00\"");
CLUSTERD_NOTICE(backup_repository_missing, (),
                "the policy names no `repository`. An empty policy turns backups off");

// Rejections of commands and log entries, and why a job waits.
CLUSTERD_NOTICE(backup_no_policy, (vm),
                "{vm} has no backup policy. Declare one, or name a repository with --repository");
CLUSTERD_NOTICE(backup_no_copy_target, (vm),
                "neither the policy of {vm} nor its repository has `copy_to`");
CLUSTERD_NOTICE(backup_task_invalid, (kind), "the request is not a valid {kind} job");
CLUSTERD_NOTICE(backup_point_name_invalid, (name),
                "invalid name \"{name}\" for a restore point: expected at most 64 letters, "
                "digits, '.', '_' and '-'");
CLUSTERD_NOTICE(backup_queue_full, (limit), "{limit} backup jobs are already waiting");
CLUSTERD_NOTICE(backup_job_unknown, (job), "no backup job {job} is waiting or running");
CLUSTERD_NOTICE(backup_no_jobs, (vm), "{vm} has no job that is waiting or running");
CLUSTERD_NOTICE(backup_vm_restoring, (vm), "the restore of {vm} is unfinished");
CLUSTERD_NOTICE(backup_job_stale, (), "the entry about the backup job is outdated");
CLUSTERD_NOTICE(backup_vm_busy, (vm),
                "{vm} is starting, stopping or migrating, or its state is unknown");
CLUSTERD_NOTICE(backup_vm_has_job, (vm, job), "job {job} of {vm} is running");
CLUSTERD_NOTICE(backup_vm_maybe_frozen, (vm), "{vm} may still be frozen by an earlier backup");
CLUSTERD_NOTICE(backup_resources_inactive, (vm),
                "{vm} is stopped, so the resources that provide its disks are not active and it "
                "cannot be backed up. Run `clusterctl vm start {vm}`, or set `every: 0s` in its "
                "backup policy while it stays stopped");
CLUSTERD_NOTICE(backup_no_node, (), "no node can run the job");
CLUSTERD_NOTICE(backup_node_busy, (node), "{node} runs as many backup jobs as it may");
CLUSTERD_NOTICE(backup_repository_busy, (repository),
                "the repository {repository} has no free slot");

// History events and replies. `subject` is a VM or, for a prune and a check, a repository.
CLUSTERD_NOTICE(backup_job_queued, (job, kind, subject),
                "Job {job} ({kind:task} of {subject}) is queued");
CLUSTERD_NOTICE(backup_job_cancelling, (kind, subject), "Cancelling the {kind:task} of {subject}");
CLUSTERD_NOTICE(backup_job_waiting, (job, reason), "Job {job} is waiting{reason:?: %}");
CLUSTERD_NOTICE(backup_job_progress, (job, kind, subject, done, total),
                "Job {job} ({kind:task} of {subject}): {done} of {total}");
CLUSTERD_NOTICE(backup_checks_not_run, (vm, checks),
                "The restore test of {vm} is incomplete. These checks were not run: {checks}");
CLUSTERD_NOTICE(backup_data_tested, (vm, read, total),
                "The restore test of {vm} has read {read} of {total}, and found that data intact. "
                "It has booted no copy, because no health check of the guest can run in one");
CLUSTERD_NOTICE(backup_job_done, (kind, subject, node),
                "The {kind:task} of {subject} on {node} has succeeded");
CLUSTERD_NOTICE(backup_job_failed, (kind, subject, error, detail),
                "The {kind:task} of {subject} has failed ({error}){detail:?: %}");
CLUSTERD_NOTICE(backup_job_abandoned, (kind, subject, reason),
                "The {kind:task} of {subject} was {reason}");
CLUSTERD_NOTICE(backup_point_stored, (vm, point, repository, read, added),
                "{vm} has the new restore point {point} in {repository}: {read} read, {added} "
                "added");
CLUSTERD_NOTICE(backup_point_incomplete, (point, disks),
                "The restore point {point} lacks declared disks that the guest did not have: "
                "{disks}");
CLUSTERD_NOTICE(backup_damage_reported, (repository, point),
                "clusterctl has found damaged data in {repository}{point:? while it read the point "
                "%}");
CLUSTERD_NOTICE(backup_full_read, (vm, reason),
                "The backup of {vm} has read a disk in full ({reason})");
CLUSTERD_NOTICE(backup_not_quiesced, (vm, detail),
                "The restore point of {vm} is only crash-consistent{detail:?: %}");
CLUSTERD_NOTICE(backup_not_copy_only, (vm, detail),
                "{vm} was frozen because of `quiesce: require`, although {detail}");
CLUSTERD_NOTICE(backup_thaw_failed, (vm, detail), "Cannot thaw {vm}: {detail}");

}  // namespace clusterd::notice
