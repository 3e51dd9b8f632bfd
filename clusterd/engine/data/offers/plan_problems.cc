#include "clusterd/engine/data/offers/plan_problems.h"

#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/notices/plans.h"

namespace clusterd {

const OfferStatus* offer_status(const ClusterState& state, const std::string& plan) {
  const PlanRecords& records = state.sites.records;
  const auto declared = state.config.recovery_plans.find(plan);
  if (declared != state.config.recovery_plans.end() && !declared->second.received) {
    const auto reported = records.statuses.find(plan);
    return reported == records.statuses.end() ? nullptr : &reported->second;
  }
  const auto record = records.offers.find(plan);
  return record == records.offers.end() ? nullptr : &record->second.status;
}

std::vector<Notice> plan_problems(const ClusterState& state, const std::string& plan) {
  const auto declared = state.config.recovery_plans.find(plan);
  const OfferStatus* status = offer_status(state, plan);
  if (declared != state.config.recovery_plans.end()) {
    const bool home = !declared->second.received;
    if (owns_plan(state, plan) != home) return {};
    if (home && (status == nullptr || status->offer != offer_digest(state, plan))) {
      return {notice::plan_not_received(declared->second.site)};
    }
  }
  if (status == nullptr) return {};
  if (status->accepted) return status->problems;
  std::vector<Notice> problems;
  for (const Notice& reason : status->problems) {
    problems.push_back(notice::plan_definition_refused(reason));
  }
  if (problems.empty()) problems.push_back(notice::plan_not_checked());
  return problems;
}

}  // namespace clusterd
