// Derives the declarations of a recovery site from the offer of a home site
// (model/data/site_offer.h).
#pragma once

#include <string>

#include "clusterd/model/data/site_offer.h"

namespace clusterd::domain {

// Returns the event for an exchange that the site `peer`, declared as `site`, has sent. The VMs of
// its offer are reduced by standby_domain() and standby_policy(). Accepts any input.
[[nodiscard]] OffersReceived receive_offers(const std::string& peer, const Site& site,
                                            const OfferExchange& exchange);

}  // namespace clusterd::domain
