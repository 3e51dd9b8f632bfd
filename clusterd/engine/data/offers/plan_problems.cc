#include "clusterd/engine/data/offers/plan_problems.h"

#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/site_operations.h"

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

bool is_failback_status(const ClusterState& state, const std::string& plan,
                        const OfferStatus& status) {
  const PlanState* known = plan_state(state, plan);
  return known != nullptr && known->home != known->is_owner() &&
         status.offer == Digest(known->generation.value);
}

const OfferStatus* standby_status(const ClusterState& state, const std::string& plan) {
  const PlanState* known = plan_state(state, plan);
  if (known == nullptr || known->home == known->is_owner()) return offer_status(state, plan);
  const auto& failbacks = state.sites.records.failbacks;
  const auto found = failbacks.find(plan);
  const bool is_current =
      found != failbacks.end() && is_failback_status(state, plan, found->second);
  return is_current ? &found->second : nullptr;
}

std::vector<Notice> replica_errors(const ClusterState& state, const std::string& plan) {
  std::vector<Notice> errors;
  const OfferStatus* status = standby_status(state, plan);
  if (status == nullptr) return errors;
  for (const std::string& vm : state.config.recovery_plans.at(plan).vms) {
    const auto declared = state.config.vms.find(vm);
    if (declared == state.config.vms.end()) continue;
    const auto found = status->failing.find(declared->second.domain.uuid);
    if (found != status->failing.end())
      errors.push_back(notice::plan_replica_error(vm, found->second));
  }
  return errors;
}

bool allows_switchover(const Notice& problem) {
  return problem.contains(notice::plan_vm_without_point) ||
         problem == notice::plan_replica_unchecked || problem == notice::plan_has_no_instant ||
         problem == notice::plan_mirrored_disks_changed;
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
