#include "clusterd/engine/whatif/site_forecast.h"

#include <algorithm>
#include <map>

#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/offers/plan_problems.h"
#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/standby_rules.h"

namespace clusterd {
namespace {

struct FailoverFindings {
  std::vector<Notice> problems;
  std::vector<Notice> doubts;
};

bool is_standby_for(const PlanState& plan, const std::string& site) {
  return plan.site == site && !plan.is_owner();
}

// A node whose checks are inconclusive would be tried. That is a problem only if a check hangs.
void add_doubts(const ClusterState& after, const VmState& vm, FailoverFindings& findings) {
  const auto host = active_on(vm);
  if (!host) return;
  for (const Notice& reason : describe_problems(after, vm, host->node)) {
    auto& list = reason == notice::need_check_timeout ? findings.problems : findings.doubts;
    list.push_back(notice::plan_vm_unready(vm.name, node_name(after, host->node), reason));
  }
}

// The scheduler would take each node without the label for a failure domain of its own.
std::optional<Notice> missing_domain_label(const Configuration& config, const std::string& vm) {
  const auto* rules = effective_value(config, config.vms.at(vm), &VmPolicy::placement);
  if (rules == nullptr || rules->anti_affinity_by.empty()) return std::nullopt;
  for (const auto& [name, node] : config.nodes) {
    if (node.labels.contains(rules->anti_affinity_by)) continue;
    return notice::plan_label_missing(vm, rules->anti_affinity_by, name);
  }
  return std::nullopt;
}

FailoverFindings findings_of_plan(const ClusterState& state, const std::string& name,
                                  const Forecast& outcome) {
  FailoverFindings findings;
  std::vector<Notice>& problems = findings.problems;
  const auto declared = state.config.recovery_plans.find(name);
  if (declared == state.config.recovery_plans.end()) return findings;
  const RecoveryPlan& plan = declared->second;
  const bool by_storage = !plan.storage_adapter.empty();
  if (!by_storage && state.config.sites.at(plan.site).journal_dir.empty()) {
    problems.push_back(notice::plan_no_journal(plan.site));
  }
  auto blocker = disarm_notice(state);
  if (!blocker) blocker = shutdown_notice(state);
  if (!blocker && !state.is_accepted()) blocker = view_blocker(state);
  if (blocker) problems.push_back(notice::plan_starts_blocked(*blocker));
  std::map<VmId, const NoCandidate*> unplaced;
  for (const Unplaced& vm : outcome.unplaced) unplaced[vm.vm] = &vm.why;
  for (const std::string& vm : plan.vms) {
    const DomainFacts& domain = state.config.vms.at(vm).domain;
    if (by_storage && domain.firmware_state) {
      problems.push_back(notice::plan_firmware_not_replicated(vm));
    }
    if (auto missing = missing_domain_label(state.config, vm)) problems.push_back(*missing);
    const VmState& known = state.vms.at(domain.uuid);
    if (plan.received && known.commanded.value_or(known.declared) != known.declared &&
        known.declared == DesiredState::running) {
      problems.push_back(notice::plan_vm_commanded_off(vm));
    }
    if (const auto why = unplaced.find(domain.uuid); why != unplaced.end()) {
      problems.push_back(notice::plan_vm_unplaced(vm, describe(outcome.after, *why->second)));
    } else {
      add_doubts(outcome.after, outcome.after.vms.at(domain.uuid), findings);
    }
  }
  // These do not prevent a switchover, so they must not displace others from a shortened list.
  std::stable_partition(problems.begin(), problems.end(), [](const Notice& one) {
    return !one.contains(notice::plan_vm_without_point);
  });
  return findings;
}

// The plans of one site compete for capacity, so they share one forecast.
std::map<std::string, FailoverFindings> failover_findings(const ClusterState& state,
                                                          const std::string& site,
                                                          ClusterTime now) {
  const Forecast outcome = forecast_site_loss(state, site, {}, now);
  std::map<std::string, FailoverFindings> findings;
  for (const auto& [name, plan] : state.sites.plans) {
    if (is_standby_for(plan, site)) findings[name] = findings_of_plan(state, name, outcome);
  }
  return findings;
}

}  // namespace

Forecast forecast_site_loss(const ClusterState& state, const std::string& site,
                            const FlatSet<NodeId>& down, ClusterTime now,
                            const FlatSet<NodeId>& drained, bool quorate) {
  ClusterState assumed = state;
  std::map<VmId, bool> has_point;
  for (const auto& [name, plan] : state.sites.plans) {
    if (!is_standby_for(plan, site)) continue;
    assume_ownership(assumed, name);
    for (const auto& [id, member] : plan.vms) {
      if (!state.vms.contains(id)) continue;
      assumed.vms.at(id).guest_off = false;
      has_point[id] = is_replica(member.disks) && member.has_point;
    }
  }
  Forecast outcome = forecast_failure(assumed, down, now, drained, quorate);
  std::erase_if(outcome.unplaced, [&](const Unplaced& vm) {
    const auto member = has_point.find(vm.vm);
    if (member == has_point.end()) return false;
    outcome.feasible = false;
    return !member->second;  // its disks may not exist yet, which is reported below
  });
  for (const auto& [id, recoverable] : has_point) {
    if (recoverable) continue;
    outcome.feasible = false;
    std::erase_if(outcome.actions, [vm = id](const PlannedAction& step) { return step.vm == vm; });
    outcome.unplaced.push_back({id, true, {notice::plan_vm_without_point(), {}}});
  }
  return outcome;
}

PlanCheck check_plan(const ClusterState& state, const std::string& plan, ClusterTime now) {
  const PlanState* known = plan_state(state, plan);
  const OfferStatus* status = offer_status(state, plan);
  std::vector<Notice> problems = plan_problems(state, plan);
  if (known == nullptr || !state.config.recovery_plans.contains(plan)) {
    if (problems.empty()) problems.push_back(notice::plan_not_declared(plan));
    return {false, problems};
  }
  FailoverFindings current;
  if (!known->is_owner()) {
    if (status != nullptr && status->accepted) problems.clear();  // the older result
    current = failover_findings(state, known->site, now).at(plan);
    problems.insert(problems.end(), current.problems.begin(), current.problems.end());
    if (auto absent = receiving_node_blocker(state, *known)) problems.push_back(*absent);
  } else if (!known->home) {
    return {false, {notice::plan_check_elsewhere(plan, known->site)}};
  } else if (!site_reachable(state, known->site)) {
    problems.push_back(notice::plan_check_not_current(known->site));
  }
  const std::string& standby = known->is_owner() ? known->site : state.name;
  PlanCheck check{problems.empty(), std::move(problems)};
  check.findings.insert(check.findings.begin(), check.passed
                                                    ? notice::plan_check_passed(plan, standby)
                                                    : notice::plan_check_failed(plan, standby));
  check.findings.insert(check.findings.end(), current.doubts.begin(), current.doubts.end());
  if (status != nullptr && known->home == known->is_owner()) {
    check.findings.insert(check.findings.end(), status->omissions.begin(), status->omissions.end());
  }
  return check;
}

void PlanAuditor::reconcile(StepContext& context) {
  const ClusterState& state = context.state();
  const PlanRecords& records = state.sites.records;
  const auto is_standby = [](const auto& plan) { return !plan.second.is_owner(); };
  if (std::ranges::none_of(state.sites.plans, is_standby)) return;
  if (!context.is_coordinator() || state.position.index == audited_) return;
  if (context.now() < next_) return context.wake_at(next_);
  audited_ = state.position.index;
  next_ = context.now() + Duration(1000 + 20 * state.vms.size());
  std::map<std::string, std::map<std::string, FailoverFindings>> by_site;
  const auto audit = [&](ReportOfferStatus report, const std::string& site,
                         const std::vector<Notice>& logged) {
    const auto [found, is_new] = by_site.try_emplace(site);
    if (is_new) found->second = failover_findings(state, site, context.cluster_now());
    report.status.problems = found->second[report.plan].problems;
    limit_notices(report.status.problems);
    if (report.status.problems == logged) return;
    audited_ = {};  // until the entry has been applied
    context.propose(std::move(report));
  };
  for (const auto& [name, record] : records.offers) {
    if (!record.status.accepted || owns_plan(state, name)) continue;
    audit({name, {record.status.offer, true}}, record.site, record.status.problems);
  }
  for (const auto& [name, plan] : state.sites.plans) {
    if (!plan.home || plan.is_owner() || !state.config.recovery_plans.contains(name)) continue;
    const auto logged = records.failback_problems.find(name);
    audit({name, {}, true}, plan.site,
          logged == records.failback_problems.end() ? std::vector<Notice>() : logged->second);
  }
}

}  // namespace clusterd
