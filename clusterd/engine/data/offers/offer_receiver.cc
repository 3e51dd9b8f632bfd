#include "clusterd/engine/data/offers/offer_receiver.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/offers/plan_problems.h"

namespace clusterd {

void OfferReceiver::reconcile(StepContext& context) {
  // These limit the share of the log that a hostile site can take.
  constexpr Duration kPause{500};
  constexpr std::size_t kBytesPerMs = 250;
  if (!context.may_act()) received_.clear();
  if (received_.empty()) return;
  if (context.now() < next_round_) return context.wake_at(next_round_);
  const ClusterState& state = context.state();
  std::size_t bytes = 0;
  const auto propose = [&](auto body) {
    bytes += encoded_size(body);
    if (!context.propose(std::move(body))) return;
    next_round_ = context.now() + std::max(kPause, Duration(bytes / kBytesPerMs));
  };
  for (auto& [site, event] : std::exchange(received_, {})) {
    for (const auto& [name, plan] : state.config.recovery_plans) {
      if (plan.site != site) continue;
      const OfferStatus& reported = event.statuses[name];
      if (plan.received) {
        const OfferStatus* logged = standby_status(state, name);
        if (is_failback_status(state, name, reported) && (!logged || *logged != reported)) {
          propose(ReportOfferStatus{name, reported, true});
        }
        continue;
      }
      const OfferStatus* known = offer_status(state, name);
      if (reported == (known == nullptr ? OfferStatus{} : *known)) continue;
      propose(ReportOfferStatus{name, reported});
    }
    if (event.offer && is_offer_expected(state, site, *event.offer)) {
      propose(ApplyOffer{site, std::move(*event.offer)});
    }
  }
}

}  // namespace clusterd
