// Predicts the failover of recovery plans to this site, for `site check`, `what-if --site` and the
// continuous check.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/whatif/forecast.h"

namespace clusterd {

// Returns forecast_failure() for a failover of all plans that `site` owns. A VM without a recovery
// point is unplaced, and the result is feasible only if every VM of these plans would run.
[[nodiscard]] Forecast forecast_site_loss(const ClusterState& state, const std::string& site,
                                          const FlatSet<NodeId>& down, ClusterTime now,
                                          const FlatSet<NodeId>& drained = {}, bool quorate = true);

struct PlanCheck {
  bool passed = false;
  std::vector<Notice>
      findings;  // the result, the problems, the doubts, and what the VMs would lack
};

// Checks a failover of the plan. A standby computes the result now, and the home site returns the
// last report of the recovery site.
[[nodiscard]] PlanCheck check_plan(const ClusterState& state, const std::string& plan,
                                   ClusterTime now);

// On the coordinator of a standby site, keeps OfferStatus::problems and
// PlanRecords::failback_problems up to date.
class PlanAuditor {
 public:
  // Does nothing while the log is unchanged. The pause between two forecasts grows with their cost.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.audited_, s.next_);

 private:
  LogIndex audited_;
  Instant next_{};
};

}  // namespace clusterd
