// Predicts the failover of recovery plans to this site, for `site check`, `what-if --site` and the
// continuous check.
#pragma once

#include <map>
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

// Predicts `site failover` without a choice of the point (V12). The standby computes the result
// now, with the checks of its receiving node in `observed`. The owner returns the standby's last
// report. The check does not pass if a result is missing or old. A problem that keeps no VM from
// starting, such as a refused definition, is listed among the doubts.
[[nodiscard]] PlanCheck check_plan(const ClusterState& state, const std::string& plan,
                                   const std::map<VmId, VmReplication>& observed, ClusterTime now);

// On the coordinator of a standby site, keeps the `problems` and `failing` of standby_status() up
// to date.
class PlanAuditor {
 public:
  // Makes no forecast while the log and the conditions of the replicas are unchanged. The pause
  // between two forecasts grows with their cost.
  void reconcile(StepContext& context, const std::map<VmId, VmReplication>& observed);
  [[nodiscard]] Digest replicas_digest() const { return replicas_; }

  CLUSTERD_FIELDS(s.audited_, s.next_, s.next_poll_, s.replicas_, s.unchecked_since_);

 private:
  void poll_replicas(StepContext& context, const std::map<VmId, VmReplication>& observed);

  LogIndex audited_;
  Instant next_{};
  Instant next_poll_{};
  Digest replicas_;  // of their conditions, without the texts, which may change with each attempt
  std::map<std::string, Instant> unchecked_since_;  // by plan
};

}  // namespace clusterd
