// What is particular to the jobs that create and delete snapshots (V14). For a running VM, such a
// job is like a backup: QEMU does the work, and the job yields to any operation. For a stopped VM,
// it is like a restore: it is the VM's operation, and its executor is a holder.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

inline constexpr std::size_t kSnapshotJobLimit = 256;  // open ones, in the whole cluster

// Queues a job or a revert. Returns the reason if it rejects the entry, and then changes nothing.
std::optional<Notice> on(ApplyContext& entry, const SnapshotCommandEntry& body);

// Returns why a declared VM cannot get or lose a snapshot until an operator acts, or nullopt.
[[nodiscard]] std::optional<Notice> snapshot_problem(const ClusterState& state, const VmId& vm);

// Makes the job, which has just got its executor, the operation of its stopped VM.
void begin_snapshot_operation(ApplyContext& entry, const BackupJob& job);

// Returns the cause in the result of a job that concerns a snapshot.
[[nodiscard]] Notice snapshot_failure(const BackupResult& result);

// Updates the record of the snapshot, the history and the task. `job` has just been removed.
void close_snapshot_job(ClusterState& state, const OpId& id, const BackupJob& job,
                        const BackupResult& result);

// Drops the records of deleted VMs. Their snapshots stay in the images.
void forget_deleted_snapshots(ClusterState& state);

}  // namespace clusterd
