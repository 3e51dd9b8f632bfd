// Fence devices that cut the power only some time after they have reported "off" (R17).
//
// If a node outlives the "off" of trusted devices, the executor logs a provisional result, which
// makes them untrusted, and waits for their `timeout`. Only the final result of the same operation
// can restore the trust, so every interruption of the wait leaves them untrusted.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether a device of the level is known to cut the power late.
[[nodiscard]] bool cuts_late(const NodeState& node, const std::vector<std::string>& level);

// Returns the time after the "off" of this level by which it has cut the power: its longest
// `timeout` if cuts_late(), and otherwise 0. `id` must be a known node.
[[nodiscard]] Duration power_cut_wait(const ClusterState& state, NodeId id,
                                      const std::vector<std::string>& level);

// Returns whether the successful `fence` gets a provisional result. Call it once its barrier has
// been acknowledged.
[[nodiscard]] bool may_await_cut(const ClusterState& state, const PowerOperation& fence,
                                 const std::vector<std::string>& level);

// Applies a provisional result to the open fence of `node`.
void await_cut(NodeState& node, const std::vector<std::string>& level);

// Trusts the devices again if `fence` has awaited their cut, and only its target has left the ring,
// within their `timeout` after `off_at`. If the target holds a VM other than a drill's canary, it
// only lets them power the target on, so that a new boot can confirm the death (R16).
void end_wait_for_cut(ClusterState& state, const PowerOperation& fence, ClusterTime off_at,
                      const std::vector<std::string>& level);

}  // namespace clusterd
