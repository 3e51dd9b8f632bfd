#include "clusterd/engine/whatif/site_forecast.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <set>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/offers/plan_problems.h"
#include "clusterd/engine/data/restore/restore_records.h"
#include "clusterd/engine/data/sites/disk_differences.h"
#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/data/sites/shared_instant.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/standby_rules.h"

namespace clusterd {
namespace {

using ReplicaObservations = std::map<VmId, VmReplication>;

constexpr Duration kReplicaAuditInterval{1000};
// The logged result stays for this long while the first check of a new point or node is awaited.
constexpr Duration kFirstCheckGrace{15'000};

struct FailoverFindings {
  std::vector<Notice> problems;
  std::vector<Notice> doubts;
  std::map<VmId, DisplayText> failing;  // as in OfferStatus
};

// Returns what the receiving node has found, and whether it may activate the replicas at all.
FailoverFindings replica_findings(const ClusterState& state, const PlanState& plan,
                                  const ReplicaObservations& observed, ClusterTime now) {
  FailoverFindings findings;
  for (const auto& [id, member] : plan.vms) {
    const auto vm = state.vms.find(id);
    if (!is_replica(member.disks) || !member.has_point || vm == state.vms.end() ||
        vm->second.tombstone) {
      continue;
    }
    if (auto blocker = replica_blocker(state, plan, id)) {
      findings.problems.push_back(std::move(*blocker));
      continue;
    }
    const auto found = observed.find(id);
    const VmReplication* seen = found != observed.end() ? &found->second : nullptr;
    if (seen == nullptr || !seen->checked || now - *seen->checked > kActivationCheckValidity) {
      findings.problems.push_back(notice::plan_replica_unchecked(vm->second.name));
      continue;
    }
    if (seen->obstacle) {
      findings.problems.push_back(notice::plan_replica_unusable(vm->second.name, *seen->obstacle));
    }
    const bool lasts = seen->failing_since && now - *seen->failing_since >= kLastingReplicaError;
    if ((seen->obstacle || lasts) && findings.failing.size() < kMaxOfferNotices) {
      findings.failing[id] = seen->obstacle.value_or(seen->error);
    }
  }
  return findings;
}

// Returns why the command itself would be rejected, apart from the operator's confirmations.
std::optional<Notice> failover_rejection(const ClusterState& state, const std::string& plan,
                                         const ReplicaObservations& observed) {
  SiteCommand failover{plan, SiteOpKind::failover};
  failover.dry_run = true;
  const auto chosen = with_default_point(state, failover, observed);
  if (const auto* rejection = std::get_if<Notice>(&chosen)) return *rejection;
  if (const auto difference = disk_difference(state, failover, observed)) return difference;
  return site_command_blocker(state, std::get<SiteCommand>(chosen));
}

bool is_missing_result(const Notice& problem) {
  return problem == notice::plan_replica_unchecked || problem == notice::plan_not_checked ||
         problem == notice::plan_check_not_current;
}

// Such a problem raises the plan's alarm, but a failover would start every VM nevertheless.
bool is_only_warning(const Notice& problem) {
  return problem == notice::plan_label_missing || problem == notice::plan_definition_refused ||
         problem == notice::plan_not_received;
}

bool is_standby_for(const PlanState& plan, const std::string& site) {
  return plan.site == site && !plan.is_owner();
}

// A node whose checks are inconclusive would be tried. That is a problem only if a check hangs.
void add_doubts(const ClusterState& state, const ClusterState& after, const VmState& vm,
                FailoverFindings& findings) {
  const auto host = active_on(vm);
  if (!host) return;
  const Fitness fit = fitness({state, vm}, {state, host->node, state.time}, NodePurpose::start,
                              Detail::full, Fit::avoid);
  if (fit.reason && fit.reason->detail && *fit.reason->detail == notice::excluded_condition) {
    findings.doubts.push_back(
        notice::plan_vm_unready(vm.name, node_name(state, host->node), *fit.reason->detail));
  }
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
                                  const Forecast& outcome, const ReplicaObservations& observed,
                                  ClusterTime now) {
  const auto declared = state.config.recovery_plans.find(name);
  if (declared == state.config.recovery_plans.end()) return {};
  FailoverFindings findings = replica_findings(state, state.sites.plans.at(name), observed, now);
  std::vector<Notice>& problems = findings.problems;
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
    // One is enough. A shortened list of them would end with a notice that counts as a failure.
    const auto missing = missing_domain_label(state.config, vm);
    if (missing && std::ranges::none_of(problems, is_only_warning)) problems.push_back(*missing);
    const VmState& known = state.vms.at(domain.uuid);
    if (plan.received && known.commanded.value_or(known.declared) != known.declared &&
        known.declared == DesiredState::running) {
      problems.push_back(notice::plan_vm_commanded_off(vm));
    }
    if (const auto why = unplaced.find(domain.uuid); why != unplaced.end()) {
      problems.push_back(notice::plan_vm_unplaced(vm, describe(outcome.after, *why->second)));
    } else {
      add_doubts(state, outcome.after, outcome.after.vms.at(domain.uuid), findings);
    }
  }
  if (std::ranges::all_of(problems, is_only_warning)) {
    if (auto rejection = failover_rejection(state, name, observed)) problems.push_back(*rejection);
  }
  // These must not displace others from a shortened list.
  std::stable_partition(problems.begin(), problems.end(),
                        [](const Notice& one) { return !allows_switchover(one); });
  return findings;
}

// The nodes notice a new replica only at their next periodic check, which a failover does not wait
// for. If even the receiving node still reports a disk of its point as missing, nothing is known
// about that disk on any node.
void doubt_missing_replicas(ClusterState& state, const VmId& id, const VmReplication& latest) {
  const VmState& vm = std::as_const(state).vms.at(id);
  const std::string* plan = plan_of(state, id);
  const DomainFacts* domain = effective_domain(state, vm);
  if (plan == nullptr || domain == nullptr) return;
  const auto receiver = plan_state(state, *plan)->receiving_node;
  if (!receiver || !vm.readiness.unready.contains(receiver->node)) return;
  std::set<Digest> replicas;
  for (const auto& [key, device] : domain->devices) {
    const auto is_it = [&own = device.writes](const auto& one) { return is_same_disk(one, own); };
    if (std::ranges::none_of(latest.sources, is_it)) continue;
    for (const Need& need : device.needs) {
      if (need.kind == NeedKind::network_disk || needs_same_storage(need)) {
        replicas.insert(key_of(need));
      }
    }
  }
  const auto is_outdated = [&](const NeedProblem& problem) {
    return problem.cause == CheckCause::missing && replicas.contains(problem.need);
  };
  if (std::ranges::none_of(vm.readiness.unready.get(receiver->node), is_outdated)) return;
  state.vms.at(id).readiness.unready.edit_each([&](NodeId, NeedProblems& problems) {
    for (NeedProblem& problem : problems) {
      if (is_outdated(problem)) problem = {problem.need, CheckCause::storage_unproven};
    }
    std::ranges::stable_sort(problems, std::greater{}, &NeedProblem::cause);
  });
}

// A recovered VM has the size of its point, and needs no declared disk that the point lacks.
ClusterState as_recovered(ClusterState state, const ReplicaObservations& observed) {
  for (const auto& [id, latest] : observed) {
    if (!state.vms.contains(id)) continue;
    doubt_missing_replicas(state, id, latest);
    const VmDeclaration* declaration = vm_declaration(state, std::as_const(state).vms.at(id));
    if (declaration != nullptr && latest.size && *latest.size != declaration->domain.size) {
      state.vms.at(id).size = size_of(state.config, *declaration, *latest.size);
    }
    const VmState& vm = std::as_const(state).vms.at(id);
    std::set<Digest> needs;
    std::set<std::string> omitted;
    for (const std::string& key : disks_omitted_by(state, vm, latest)) {
      const Devices& devices = effective_domain(state, vm)->devices;
      if (!devices.contains(key)) continue;
      for (const Need& need : devices.at(key).needs) needs.insert(key_of(need));
      omitted.insert(devices.at(key).writes);
    }
    if (!omitted.empty()) forget_partial_disks(state, omitted);
    if (needs.empty()) continue;
    VmReadiness& readiness = state.vms.at(id).readiness;
    readiness.unready.edit_each([&](NodeId node, NeedProblems& problems) {
      std::erase_if(problems, [&](const NeedProblem& one) { return needs.contains(one.need); });
      if (problems.empty()) readiness.ready.insert(node);
    });
  }
  return state;
}

// A forecast counts a VM as unplaced if all of its nodes have conditions, but the real start uses
// such a node (R36). A lost storage or libvirt excludes a node also without its condition.
Forecast forecast_starts(ClusterState state, const std::string& site, ClusterTime now) {
  Forecast outcome = forecast_site_loss(state, site, {}, now);
  if (outcome.unplaced.empty()) return outcome;
  bool had_conditions = false;
  for (auto& [id, node] : state.nodes) {
    if (!std::exchange(node.conditions, {}).empty()) had_conditions = true;
  }
  if (had_conditions) outcome = forecast_site_loss(state, site, {}, now);
  return outcome;
}

// The plans of one site compete for capacity, so they share one forecast.
std::map<std::string, FailoverFindings> failover_findings(const ClusterState& state,
                                                          const std::string& site,
                                                          const ReplicaObservations& observed,
                                                          ClusterTime now) {
  const Forecast outcome = forecast_starts(as_recovered(state, observed), site, now);
  std::map<std::string, FailoverFindings> findings;
  for (const auto& [name, plan] : state.sites.plans) {
    if (is_standby_for(plan, site))
      findings[name] = findings_of_plan(state, name, outcome, observed, now);
  }
  return findings;
}

// Returns whether each replica that the receiving node cannot open is within reach of another node.
// A failover passes the role on once the first node has activated the replicas that it can open.
bool others_reach_replicas(const ClusterState& state, const PlanState& plan) {
  return std::ranges::all_of(plan.vms, [&](const auto& member) {
    if (replica_blocker(state, plan, member.first) != notice::replica_out_of_reach) return true;
    return std::ranges::any_of(state.view.voters, [&](const auto& voter) {
      const NodeId node = voter.first;
      return node != plan.receiving_node->node && synced_member(state, node) != nullptr &&
             !is_quorum_node(state, node) &&
             !hard_exclusion(state, state.vms.at(member.first), node, NodePurpose::receive);
    });
  });
}

// Returns the problems of a failover that the standby has reported to this site, the owner.
std::vector<Notice> reported_problems(const ClusterState& state, const std::string& name) {
  const OfferStatus* reported = standby_status(state, name);
  const PlanView* view = peer_view(state, name);
  const PlanState& plan = state.sites.plans.at(name);
  // A refusal takes the place of the result, and an earlier result lacks a VM that was added since.
  const bool is_outdated =
      plan.home && reported != nullptr && reported->offer != offer_digest(state, name) &&
      std::ranges::any_of(
          plan.vms, [&](const auto& member) { return peer_member(view, member.first) == nullptr; });
  if (reported == nullptr || (plan.home && !reported->accepted) || is_outdated) {
    return {notice::plan_not_checked()};
  }
  return reported->problems;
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
      // The activation replaces the declared disks, which may be outdated, by those of the point.
      if (state.config.recovery_plans.contains(name) &&
          state.config.recovery_plans.at(name).storage_adapter.empty()) {
        assumed.former_disks.erase(id);
      }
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

PlanCheck check_plan(const ClusterState& state, const std::string& plan,
                     const ReplicaObservations& observed, ClusterTime now) {
  const PlanState* known = plan_state(state, plan);
  const OfferStatus* status = offer_status(state, plan);
  std::vector<Notice> problems = plan_problems(state, plan);
  if (known == nullptr || !state.config.recovery_plans.contains(plan)) {
    if (problems.empty()) problems.push_back(notice::plan_not_declared(plan));
    return {false, problems};
  }
  // A failover takes each domain from its point, and so does not need the current definition.
  std::erase_if(problems, [](const Notice& problem) {
    return !(problem == notice::plan_definition_refused || problem == notice::plan_not_received);
  });
  FailoverFindings current;
  if (!known->is_owner()) {
    current = failover_findings(state, known->site, observed, now).at(plan);
    problems.insert(problems.end(), current.problems.begin(), current.problems.end());
    if (auto absent = receiving_node_blocker(state, *known)) problems.push_back(*absent);
  } else {
    for (Notice& problem : reported_problems(state, plan)) problems.push_back(std::move(problem));
    if (!site_reachable(state, known->site)) {
      problems.push_back(notice::plan_check_not_current(known->site));
    }
  }
  std::ranges::copy_if(problems, std::back_inserter(current.doubts), is_only_warning);
  std::erase_if(problems, is_only_warning);
  const std::string& standby = known->is_owner() ? known->site : state.name;
  Notice result = notice::plan_check_failed(plan, standby);
  // No node checks a replica that is out of reach. The owner does not know if another has it.
  const bool may_reach = known->is_owner() || others_reach_replicas(state, *known);
  const auto is_undecided = [&](const Notice& problem) {
    return is_missing_result(problem) || (may_reach && problem == notice::replica_out_of_reach);
  };
  if (std::ranges::all_of(problems, is_undecided)) {
    result = problems.empty() ? notice::plan_check_passed(plan, standby)
                              : notice::plan_check_unknown(plan, standby);
  }
  if (problems.empty()) {
    for (Notice& error : replica_errors(state, plan)) current.doubts.push_back(std::move(error));
  }
  PlanCheck check{problems.empty(), std::move(problems)};
  check.findings.insert(check.findings.begin(), std::move(result));
  check.findings.insert(check.findings.end(), current.doubts.begin(), current.doubts.end());
  if (status != nullptr && known->home == known->is_owner()) {
    check.findings.insert(check.findings.end(), status->omissions.begin(), status->omissions.end());
  }
  return check;
}

// The conditions of the replicas change without a log entry, and also by time alone.
void PlanAuditor::poll_replicas(StepContext& context, const ReplicaObservations& observed) {
  if (context.now() < next_poll_) return context.wake_at(next_poll_);
  next_poll_ = context.now() + kReplicaAuditInterval;
  const ClusterState& state = context.state();
  const auto unchecked_before = std::exchange(unchecked_since_, {});
  Hasher conditions;
  for (const auto& [name, plan] : state.sites.plans) {
    if (plan.is_owner()) continue;
    const FailoverFindings found = replica_findings(state, plan, observed, context.cluster_now());
    for (const Notice& problem : found.problems) write(conditions, is_missing_result(problem));
    for (const auto& [id, error] : found.failing) write(conditions, id);
    for (const auto& [id, member] : plan.vms) {
      if (!observed.contains(id)) continue;
      write(conditions, observed.at(id).sources);
      write(conditions, observed.at(id).size);
    }
    write(conditions, disk_difference(state, {name, SiteOpKind::failover}, observed).has_value());
    write(conditions, std::holds_alternative<Notice>(
                          with_default_point(state, {name, SiteOpKind::failover}, observed)));
    if (std::ranges::none_of(found.problems, is_missing_result)) continue;
    const Instant since =
        unchecked_before.contains(name) ? unchecked_before.at(name) : context.now();
    unchecked_since_[name] = since;
    write(conditions, context.now() >= since + kFirstCheckGrace);
  }
  if (std::exchange(replicas_, conditions.digest()) != conditions.digest()) audited_ = {};
}

void PlanAuditor::reconcile(StepContext& context, const ReplicaObservations& observed) {
  const ClusterState& state = context.state();
  const auto is_standby = [](const auto& plan) { return !plan.second.is_owner(); };
  if (!context.is_coordinator() || std::ranges::none_of(state.sites.plans, is_standby)) {
    return unchecked_since_.clear();
  }
  poll_replicas(context, observed);
  if (state.position.index == audited_ || view_blocker(state) == notice::view_not_committed) return;
  if (context.now() < next_) return context.wake_at(next_);
  audited_ = state.position.index;
  next_ = context.now() + Duration(1000 + 20 * state.vms.size());
  std::map<std::string, std::map<std::string, FailoverFindings>> by_site;
  const auto audit = [&](ReportOfferStatus report, const std::string& site) {
    const auto [found, is_new] = by_site.try_emplace(site);
    if (is_new) found->second = failover_findings(state, site, observed, context.cluster_now());
    OfferStatus& status = report.status;
    status.problems = found->second[report.plan].problems;
    status.failing = found->second[report.plan].failing;
    const auto since = unchecked_since_.find(report.plan);
    if (since == unchecked_since_.end() || context.now() < since->second + kFirstCheckGrace) {
      const bool awaits_check = std::erase_if(status.problems, is_missing_result) != 0;
      if (awaits_check) audited_ = {};
      if (awaits_check && std::ranges::all_of(status.problems, is_only_warning)) return;
    }
    limit_notices(status.problems);
    const OfferStatus* logged = standby_status(state, report.plan);
    if (logged != nullptr && logged->problems == status.problems &&
        logged->failing == status.failing)
      return;
    audited_ = {};  // until the entry has been applied
    context.propose(std::move(report));
  };
  for (const auto& [name, record] : state.sites.records.offers) {
    if (!record.status.accepted || owns_plan(state, name)) continue;
    audit({name, {record.status.offer, true}}, record.site);
  }
  for (const auto& [name, plan] : state.sites.plans) {
    if (!plan.home || plan.is_owner() || !state.config.recovery_plans.contains(name)) continue;
    audit({name, {Digest(plan.generation.value), true}, true}, plan.site);
  }
}

}  // namespace clusterd
