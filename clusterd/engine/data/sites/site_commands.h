// An operator's commands for a recovery plan.
#pragma once

#include <optional>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/model/api/control.h"

namespace clusterd {

// Returns why the command would be rejected, or nullopt. It does not check that the other site is
// silent, and for a dry run it does not require the operator's confirmations.
[[nodiscard]] std::optional<Notice> site_command_blocker(const ClusterState& state,
                                                         const SiteCommand& request);
// Returns the site that the command declares to be off (P5), or nullptr if the command has no such
// effect in this state.
[[nodiscard]] const std::string* site_confirmed_down(const ClusterState& state,
                                                     const SiteCommand& request);
// Returns the entry for an order that is given at `now`.
[[nodiscard]] SiteCommandEntry order_of(const ClusterState& state, const SiteCommand& request,
                                        ClusterTime now);

struct OrderDelay {
  ClusterTime until{};
  std::optional<Notice> reason{};
};
// Returns how long the entry should be held back because it would be rejected now but may pass
// soon, above all until the site that it declares to be off has been silent for kSiteSilence.
[[nodiscard]] OrderDelay order_delay(const ClusterState& state, const SiteCommandEntry& order);

// Ends the open operation, and returns its result. `reason` replaces that of an operator's command.
// Precondition: site_command_blocker() accepts the cancellation.
Notice cancel_operation(ClusterState& state, const std::string& name,
                        std::optional<Notice> reason = std::nullopt);

std::optional<Notice> on(ApplyContext& entry, const SiteCommandEntry& body);

}  // namespace clusterd
