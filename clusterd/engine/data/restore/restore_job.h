// What the backup job mechanism calls for a job that restores a VM. The job's id is also the id of
// the VM's operation, and its executor is a holder of the VM from the intent until it has reported
// the state of the domain, or is confirmed dead (D6).
#pragma once

#include <optional>
#include <variant>

#include "clusterd/engine/data/restore/restore_checks.h"
#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Returns the boot that is to begin the waiting restore of the VM now, or nullopt.
[[nodiscard]] std::optional<NodeBoot> restore_executor(const ClusterState& state, const VmId& id,
                                                       ClusterTime now);

// Applies the intent. Precondition: check_restore_intent() has accepted it.
void begin_restore(ApplyContext& entry, const VmId& id, const NodeBoot& executor);

// The job has to wait, or must fail without having changed anything, or may run.
using RestoreDispatch = std::variant<std::monostate, Notice, RestoreTask>;
// Precondition: the VM has an open restore job.
[[nodiscard]] RestoreDispatch restore_dispatch(const ClusterState& state, const VmId& id);

// Applies the result of the job. `untouched` means that a failed job has written nothing.
// Precondition: none of the job's processes can write anymore.
void end_restore(ClusterState& state, const VmId& id, std::optional<Notice> failure,
                 bool untouched);

// Ends a restore whose job has not begun. Returns false if there is none, or if it is the second
// part of an instant restore, which holds the guest's writes.
bool withdraw_restore(ClusterState& state, const VmId& id);

}  // namespace clusterd
