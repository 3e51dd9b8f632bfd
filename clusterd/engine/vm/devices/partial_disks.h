// Pure queries on the disks that a restore has not finished writing (model/data/restore.h).
#pragma once

#include <optional>
#include <set>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the domain reads or writes `disk`, under any of its names.
[[nodiscard]] bool has_disk(const DomainFacts& domain, const std::string& disk);

// Returns the unfinished restore of the VM, or nullptr.
[[nodiscard]] const VmRestore* find_restore(const ClusterState& state, const VmId& id);

// Returns whether `disk`, under any of its names, may be partly written.
[[nodiscard]] bool is_partial(const ClusterState& state, const std::string& disk);

// Returns the partial disks that the VM uses, or that its unfinished restore has as destinations.
[[nodiscard]] std::set<std::string> partial_disks_of(const ClusterState& state, const VmState& vm);

[[nodiscard]] std::set<std::string> destinations_of(const RestoreOrder& order);

// Returns whether the VM reads or writes `disk`, either now or after its next start.
[[nodiscard]] bool uses_disk(const ClusterState& state, const VmState& vm, const std::string& disk);

// Returns whether `disk` is an overlay of an instant restore.
[[nodiscard]] bool is_restore_overlay(const std::string& disk);

// The start guard of D6. Blocks the start of a VM that is about to be restored, or that uses a
// partly restored disk of any VM. Only the start that an instant restore logs is exempt.
[[nodiscard]] std::optional<Notice> restore_blocker(const ClusterState& state, const VmId& id,
                                                    const VmState& vm);

// Blocks every move of a VM whose guest depends on the overlays of an instant restore.
[[nodiscard]] std::optional<Notice> overlay_blocker(const ClusterState& state, const VmId& id);

}  // namespace clusterd
