// The protocol by which two sites agree on the owner of each recovery plan (rules P1-P3).
//
// Each site logs the other site's view, and derives its own from its state. A view is published
// only when it is durable. It therefore answers a question only after the contact has been logged,
// which voids every confirmation that is not committed yet (P5).
#pragma once

#include <optional>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Returns this site's message to a declared site. Takes O(members of the plans with that site).
[[nodiscard]] SiteView own_view(const ClusterState& state, const std::string& site);
// Returns whether `view` should replace the view that is known.
[[nodiscard]] bool supersedes_known_view(const PeerState& peer, const SiteView& view);

// Brings the plans in line with the configuration, the credentials and the views of other sites.
// Call it after a change of any of these.
void update_plans(ClusterState& state);
// Call this when a view is installed. `restarted` means that the site may have been off or may have
// lost log entries, so that no plan stays cleared (P1).
void update_sites_for_view(ClusterState& state, bool restarted);

std::optional<Notice> on(ApplyContext& entry, const ReportSiteContact& body);
std::optional<Notice> on(ApplyContext& entry, const ReportSiteSilent& body);

}  // namespace clusterd
