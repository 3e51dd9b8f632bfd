// Makes room by live migration for VMs that fit on no node (docs/design/placement.md#making-room).
//
// This is the last stage of a plan, so direct placements and preemptions never wait for it. It
// serves the starts of guaranteed VMs, drains and the repair of placement rules. One migration runs
// at a time, and the search is repeated after each. The only state is the RoomClaim of the waiting
// VM, which keeps less important VMs out of the room, and limits the number of migrations.
//
// The VMs are served one after the other. If that leaves a start without a node, a joint search
// also chooses the nodes of the other starts again.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "clusterd/engine/placement/scheduler/relocations.h"

namespace clusterd {

// No further migration begins for a VM after this many, including failed ones ...
inline constexpr std::uint32_t kMaxRoomMigrations = 16;
// ... until its claim expires, this long after the last one began.
inline constexpr Duration kRoomClaimTimeout{3600000};
// For this long after a migration began, room is also kept for a plan that cannot proceed until a
// daemon or a hypervisor is back.
inline constexpr Duration kRoomOutageTimeout{600000};
// A start that fits directly waits for at most this many migrations, including failed ones, so that
// another start fits too.
inline constexpr std::uint32_t kMaxJointMigrations = 3;

struct RoomPlan {
  // The starts that would have taken room from a more important VM, and the nodes that they must
  // not use. They might fit elsewhere.
  std::map<VmId, KeptNodes> displaced;
  std::optional<ClusterTime> next;  // when the plan changes even if the state does not
};

// Changes the result of each VM for which room is being made, and of each VM that must leave that
// room alone, to WaitKind::room. Appends the next migration to `relocations` if it can begin now.
// Both lists are sorted by importance. Takes O(VMs) and a bounded search if a VM fits nowhere
// although the cluster has enough free memory, and otherwise only reads the lists.
[[nodiscard]] RoomPlan make_room(const ClusterState& state, ClusterTime now,
                                 std::vector<Placement>& placements,
                                 std::vector<Relocation>& relocations);

// Records that a migration begins at state.time in order to make room for `waiting`.
void claim_room(const ClusterState& state, VmState& waiting);

}  // namespace clusterd
