// CensusTaker runs on the coordinator. It asks a node whose daemon is down for censuses, and logs
// those that matter for its fence (R22).
#pragma once

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class CensusTaker {
 public:
  static void on(StepContext& context, const ReportCensus& event);
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.next_);

 private:
  Instant next_;  // the earliest time of the next request
};

}  // namespace clusterd
