// A message from another site. What the daemon derives from it must be valid in a log entry,
// because the other members would otherwise reject this node's proposals.
// runs: 20000
#include "clusterd/codec/site_message.h"

#include "clusterd/base/assert.h"
#include "clusterd/codec/validate.h"
#include "clusterd/domain/standby.h"
#include "clusterd/runtime/sanitize.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;

namespace {

void require_valid(Body body) {
  CLUSTERD_ASSERT(!validate(Message{Epoch(1), Incarnation(1), {}, std::move(body)}));
}

}  // namespace

void fuzz_one(std::string_view input) {
  const auto message = decode_site_message(input);
  if (!message) return;
  CLUSTERD_ASSERT(encode(message.value()) == input);
  require_valid(ReportSiteContact{"north", message.value().view});
  const Site site{.allow_paths = {"/srv/replicas/"}, .allow_bridges = {"br-south"}};
  Event event = domain::receive_offers("north", site, message.value().offers);
  sanitize(event);
  const auto& received = std::get<OffersReceived>(event);
  if (received.offer) require_valid(ApplyOffer{"north", *received.offer});
  for (const auto& [plan, status] : received.statuses) {
    require_valid(ReportOfferStatus{plan, status});
  }
}
