// Each site renews its own certificate, without an operator (docs/design/sites.md#pairing):
//
// 1. It logs a next certificate, and announces the authority of that in its view.
// 2. The other site logs that it trusts both authorities, and reports that in its view.
// 3. The site switches to the next certificate.
// 4. The other site stops trusting the former authority.
//
// A view describes only durable state, so the sites trust each other after every step. Each step
// names the authority from which it starts, so a late view has no effect.
#pragma once

#include <optional>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Returns this site's part of its view for `site`, which is empty if the sites are not paired.
[[nodiscard]] RenewalView renewal_view(const ClusterState& state, const std::string& site);

// Returns whether step 1 is due at the cluster time `now`. Precondition: `site` is paired.
[[nodiscard]] bool needs_next_certificate(const ClusterState& state, const std::string& site,
                                          ClusterTime now);
// Returns whether another step is due. The precondition is the same.
[[nodiscard]] bool can_advance_renewal(const ClusterState& state, const std::string& site,
                                       ClusterTime now);

std::optional<Notice> on(ApplyContext& entry, const RenewSiteCertificates& body);

}  // namespace clusterd
