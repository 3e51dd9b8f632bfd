// Follows the memory and the vCPUs that were added to a run, until its guest has brought them
// online (docs/design/devices.md#live-changes).
#pragma once

#include <cstdint>
#include <string>

#include "clusterd/model/state.h"
#include "clusterd/model/vm/reconfiguration.h"
#include "clusterd/model/vm/vm.h"

namespace clusterd {

// After this many tasks without a reply of the guest agent, the addition waits for a restart.
inline constexpr std::uint32_t kOnlineTries = 4;

// Call this when the change `key` begins on the VM's only holder. Ignores all but a growth.
void begin_growth(const ClusterState& state, VmState& vm, const std::string& key,
                  const DeclaredChange& change);

// Call this when the guest reboots within its QEMU process. The firmware reports added vCPUs like
// the others, but Linux finds the added memory modules offline again.
void follow_reboot(const ClusterState& state, VmState& vm);

// Call this when the guest agent begins to reply.
void retry_offline_growth(VmState& vm);

// Call this for each change of a task that `ended`.
void end_growth(VmState& vm, const std::string& key, const DeclaredChange& change,
                const ReconfigurationEnded& ended);

// Returns a change with kOnlineKey for each addition that the run has, and that may be offline.
[[nodiscard]] DeclaredChanges offline_changes(const VmState& vm);

}  // namespace clusterd
