// Encodes and decodes the message that sites exchange (ports/site_link.h).
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"
#include "clusterd/model/data/site.h"

namespace clusterd {

struct SiteMessage {
  std::optional<SiteView> view{};
  OfferExchange offers{};

  CLUSTERD_FIELDS(s.view, s.offers);
};

// Cannot fail.
[[nodiscard]] std::string encode(const SiteMessage& message);

// Accepts any input. Validates everything but the content of an offer, which is for
// domain::receive_offers() to examine.
[[nodiscard]] Result<SiteMessage> decode_site_message(std::string_view bytes);

}  // namespace clusterd
