// OfferReceiver logs the offers and the statuses that other sites send, if they are new. A site
// repeats its message, so a proposal that is lost needs no retry here.
#pragma once

#include <map>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class OfferReceiver {
 public:
  void on(StepContext&, const OffersReceived& event) { received_[event.site] = event; }
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.received_, s.next_round_);

 private:
  std::map<std::string, OffersReceived> received_;  // the latest one from each site
  Instant next_round_{};                            // limits how fast a peer can fill the log
};

}  // namespace clusterd
