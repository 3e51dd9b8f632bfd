// CensusTaker runs on the coordinator. It asks a node whose daemon is down for censuses, and logs
// those that matter for its fence (R22) or for the plans that it receives (D6).
#pragma once

#include <cstdint>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class CensusTaker {
 public:
  static void on(StepContext& context, const ReportCensus& event);
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.next_, s.requests_);

 private:
  Instant next_;                // the earliest time of the next request
  std::uint64_t requests_ = 0;  // several nodes are asked in turn
};

}  // namespace clusterd
