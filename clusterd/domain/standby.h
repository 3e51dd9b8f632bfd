// Derives the declarations of a recovery site from the offer of a home site
// (model/data/site_offer.h).
#pragma once

#include <string>

#include "clusterd/model/data/replication.h"
#include "clusterd/model/data/site_offer.h"

namespace clusterd::domain {

// Returns the event for an exchange that the site `peer`, declared as `site`, has sent. The VMs of
// its offer are reduced by standby_domain() and standby_policy(). Accepts any input.
[[nodiscard]] OffersReceived receive_offers(const std::string& peer, const Site& site,
                                            const OfferExchange& exchange);

// Returns whether the other site's `xml` is small and shallow enough for the other functions.
[[nodiscard]] bool is_bounded_domain(const std::string& xml);

// Returns the XML that the recovery site declares for the standby VM `id` at a recovery point with
// the bounded domain `xml`. It is reduced like an offer. Returns an empty string if an offer with
// it would be refused, or if it names a file that no accepted offer has given to the plan.
[[nodiscard]] std::string standby_point_domain(const KeptPlan& plan, const VmId& id,
                                               const std::string& xml);

}  // namespace clusterd::domain
