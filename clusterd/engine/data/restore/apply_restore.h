// Handlers of the log entries that request a restore, and that close its operation.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const RestoreCommandEntry& body);

// Returns whether the request would start a VM that is not meant to run now, and so needs a
// Decision of admission control (R27).
[[nodiscard]] bool restore_adds_demand(const VmState& vm, const RestoreRequest& request);

// Makes the VM of an instant restore one that should run.
void start_restored_vm(VmState& vm);

// Returns whether the result refers to the open operation of a restore.
[[nodiscard]] bool is_restore_result(const ClusterState& state, const VmOperationResult& result);

// Closes the operation of a restore whose job has ended. Precondition: is_restore_result().
[[nodiscard]] std::optional<Notice> on_restore_result(ApplyContext& entry,
                                                      const VmOperationResult& body);

// Fails the restore that `dead` was carrying out, if there is one. Returns true if it has also
// released the holder, because the guest was not running there.
bool abort_restore(ClusterState& state, const VmId& id, const NodeBoot& dead);

// Ends the waiting restores that no longer fit their VM, because it was deleted, unmanaged, held or
// given another disk. Such a restore would keep the VM from starting, and could overwrite its disks
// long after the operator's confirmation (D8). An instant restore that has overlays ends only if
// its VM is deleted or a disk was replaced. Then erases the unused tombstones. Call it after every
// entry. Takes O(restores + tombstones).
void withdraw_impossible_restores(ClusterState& state);

}  // namespace clusterd
