// V8: with a `min_point_age`, the other site cannot make a standby give up its recovery points. The
// journal keeps them against deltas, and these queries against changes of the plan.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether this site is the standby of the plan, and has recovery points that the other site
// must not discard. A failback is this site's own consent. Precondition: the plan has a state.
[[nodiscard]] bool guards_points(const ClusterState& state, const std::string& name);

// Returns whether the other site has handed the plan over, and this site does not accept that.
// Precondition: the plan has a state.
[[nodiscard]] bool refuses_handover(const ClusterState& state, const std::string& name);

// Returns the handover or withdrawal that waits for an operator's consent at this site, if any.
// Precondition: the plan has a state.
[[nodiscard]] std::optional<Notice> refused_request(const ClusterState& state,
                                                    const std::string& name);

// Returns why the offer would make guarded points useless, or nullopt if it would not.
// Precondition: the offer declares its plan.
[[nodiscard]] std::optional<Notice> offer_point_loss(const ClusterState& state,
                                                     const StandbyPlan& offer);

}  // namespace clusterd
