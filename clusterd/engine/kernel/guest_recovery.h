// Follows a guest from the loss of its node, or from its arrival at this site, until it answers.
#pragma once

#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

inline constexpr std::uint32_t kGuestRecoveryLevel = 4;

// Returns whether a member of the view holds the VM as active.
[[nodiscard]] bool is_active_in_view(const ClusterState& state, const VmState& vm);

// Advances `recovery` to the current state of the VM. Returns true if the guest has just become
// healthy. Takes constant time unless an answer is still possible.
bool follow_guest(const ClusterState& state, const VmId& id, GuestRecovery& recovery);

// Begins to follow a member of a plan whose disks have just become live, if it is meant to run.
void await_arrived_guest(ClusterState& state, PlanState& plan, const VmId& id);

// Advances the recovery of one member of a plan, or of all members of all plans for nullopt.
void follow_arrived_guests(ClusterState& state, const std::optional<VmId>& only);

// Returns whether the VM has arrived from another site, and its guest agent may still reply here
// for the first time.
[[nodiscard]] bool awaits_first_reply(const ClusterState& state, const VmId& id, ClusterTime now);

}  // namespace clusterd
