// Encodes and decodes the message that sites exchange (ports/site_link.h).
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/model/data/site.h"
#include "clusterd/model/feature_level.h"

namespace clusterd {

struct SiteMessage {
  std::optional<SiteView> view{};
  OfferExchange offers{};

  CLUSTERD_FIELDS(s.view, s.offers);
};

// Uses the lowest feature level that can represent the message. A site with an older release thus
// understands it, unless a VM of a plan has a newer setting. Cannot fail.
[[nodiscard]] std::string encode(const SiteMessage& message);

// Accepts any input. Validates everything but the content of an offer, which is for
// domain::receive_offers() to examine. Fails if the message needs a level above `known`.
[[nodiscard]] Result<SiteMessage> decode_site_message(std::string_view bytes,
                                                      std::uint32_t known = kFeatureLevel);

}  // namespace clusterd
