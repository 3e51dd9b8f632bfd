// Handlers of the log entries of a live migration (protocol rule R24). Both nodes are holders of
// the VM until a result shows where the guest is.
//
// The target resumes its copy only if libvirt on the source reports a complete transfer. In every
// other case (the source died, the guest crashed, the reply was lost) the guest may have written to
// its disks after its memory was copied. The copy is then destroyed, and the VM is started again.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const MigrateVm& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const AdmitVm& body);
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ExtendMigration& body);

// Returns true if `result` refers to an open migration, or to the removal of the paused copy that a
// failed migration has left on its target (VmState::stale_target).
[[nodiscard]] bool is_migration_result(const ClusterState& state, const VmOperationResult& result);
// Applies the result of one phase of a migration. Precondition: is_migration_result().
[[nodiscard]] std::optional<Notice> on_migration_result(ApplyContext& entry,
                                                        const VmOperationResult& body);

// Clears VmState::stale_target because the copy was destroyed or its node is dead. May erase a
// tombstone, which invalidates `vm`.
void forget_stale_target(ClusterState& state, VmId id, VmState& vm);

// Updates a migration of the VM after one of its two nodes is confirmed dead. May erase a
// tombstone. Returns false if the caller must treat the VM like any other VM of that node.
[[nodiscard]] bool abort_migration(ClusterState& state, VmId id, VmState& vm, const NodeBoot& dead);

}  // namespace clusterd
