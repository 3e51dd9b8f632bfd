#include "clusterd/engine/admin/status/site_status.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <set>

#include "clusterd/engine/data/offers/plan_problems.h"
#include "clusterd/engine/data/offers/point_guard.h"
#include "clusterd/engine/data/plan_tests/site_tests.h"
#include "clusterd/engine/data/sites/disk_differences.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/data/sites/shared_instant.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/model/cluster/node_name.h"
#include "clusterd/notices/calendar.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/point_guard.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/replica_check.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/site_status.h"

namespace clusterd {
namespace {

constexpr Duration kMinPlanTestGrace = std::chrono::minutes(2);
constexpr Duration kSlowSiteOperation = std::chrono::minutes(10);

// The time limits of changes in progress (docs/design/interfaces.md#changes-in-progress).
constexpr Duration kPairingTime = std::chrono::minutes(30);
constexpr Duration kExchangeTime = std::chrono::minutes(1);
constexpr Duration kLongestCopyPause = std::chrono::minutes(10);
constexpr Duration kLongestFirstCopy = std::chrono::hours(24);

// Returns whether the sites may still be exchanging a change of the plan or its VMs.
bool is_exchanging(const ClusterState& state, const PlanState& plan, ClusterTime now) {
  if (!site_reachable(state, plan.site)) return false;
  if (now - state.sites.changed_at <= kExchangeTime) return true;
  for (auto entry = state.history.rbegin(); entry != state.history.rend(); ++entry) {
    const HistoryEvent& event = entry->second;
    if (now - event.at > kExchangeTime) break;
    const bool changes_vm =
        event.kind == EventKind::configuration || event.kind == EventKind::command;
    if (changes_vm && event.vm && plan.vms.contains(*event.vm)) return true;
  }
  return false;
}

// Returns when a first copy last made progress on the link to a site. They may wait for each other.
ClusterTime last_copy_progress(const ClusterState& state, const LocalView& local,
                               const std::string& site) {
  ClusterTime last;
  for (const auto& [id, observed] : local.replication) {
    if (observed.newest || !observed.progressed) continue;
    const std::string* plan = plan_of(state, id);
    if (plan != nullptr && plan_state(state, *plan)->site == site) {
      last = std::max(last, *observed.progressed);
    }
  }
  return last;
}

// Returns why a first copy has exceeded its time limits, or nullopt.
std::optional<Notice> first_copy_problem(const PlanMember& member, ClusterTime progressed,
                                         ClusterTime now) {
  const ClusterTime begun = member.empty_since.value_or(member.since);
  progressed = std::max(progressed, begun);
  if (now - progressed > kLongestCopyPause) return notice::replica_copy_stalled(progressed);
  if (now - begun > kLongestFirstCopy) return notice::replica_copy_slow(begun);
  return std::nullopt;
}

ReplicaCondition replica_condition(const PlanState& plan, const PlanVm* standby,
                                   const ReplicaReport& replica, Duration rpo, bool is_failing) {
  using enum ReplicaCondition;
  if (plan.operation && plan.operation->phase != SitePhase::resyncing) return switching;
  if (standby == nullptr) return missing;
  if (standby->disks == DiskRole::activating) return switching;
  // After a failover, the last view of the lost site still shows its disks as live.
  if (!is_replica(standby->disks)) return diverged;
  if (replica.age) return *replica.age > rpo ? late : is_failing ? failing : ok;
  // Without a node that may open the disks, the age would stay unknown and raise no alarm.
  const bool out_of_reach = replica.reason == notice::disks_out_of_reach ||
                            replica.reason == notice::replica_out_of_reach;
  // The same holds for a journal that this site cannot read.
  const bool unreadable = !plan.is_owner() && replica.reason == notice::replica_cycle_failed;
  if (standby->has_point && !out_of_reach && !unreadable) return is_failing ? failing : unknown;
  return replica.reason ? missing : copying;
}

// Returns why no node of this site may open the disks that it has to send or to keep, or nullopt.
std::optional<Notice> access_problem(const ClusterState& state, const PlanState& plan,
                                     const VmId& id) {
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end() || !plan.vms.contains(id) || !vm->second.holders.empty()) return {};
  if (plan.vms.at(id).disks == DiskRole::live) return disk_copy_blocker(state, vm->second);
  if (auto absent = receiving_node_blocker(state, plan)) return absent;
  return replica_blocker(state, plan, id);
}

// A replica that is not current has an alarm of its own, which also explains an overdue check.
void report_replica_check(const ReplicaCheck& check, Duration period, ClusterTime date,
                          ReplicaReport& replica) {
  replica.compared = check.verified;
  if (period == Duration(0) || replica.check_alarm) return;
  if (check.doubts > 0) {
    replica.check_alarm = notice::alarm_replica_difference(
        replica.plan, replica.vm, Bytes{check.differing * kCheckedBlock}, check.found);
  } else if (replica.state == ReplicaCondition::ok && check.is_overdue(period, date)) {
    replica.check_alarm = notice::alarm_replica_not_compared(
        replica.plan, replica.vm, check.verified.value_or(check.begun), period);
  }
}

void report_point_disks(const ClusterState& state, const VmId& id, const VmReplication& latest,
                        ReplicaReport& replica) {
  replica.disks = latest.disks;
  replica.complete = latest.complete;
  if (const auto missing = missing_targets(latest.disks); !missing.empty()) {
    replica.check_alarm =
        notice::alarm_replica_incomplete(replica.plan, replica.vm, missing, latest.complete);
  }
  if (!state.vms.contains(id)) return;
  const VmState& vm = state.vms.at(id);
  for (const std::string& key : disks_omitted_by(state, vm, latest)) {
    // The other site still declares the file from which the guest was switched here.
    const std::string& source = effective_domain(state, vm)->signatures.at(key).source;
    if (find_outdated(state, id, source) != nullptr) continue;
    replica.omitted.push_back(key.substr(kDiskKey.size()));
  }
}

std::vector<ReplicaReport> replicas_of(const ClusterState& state, const LocalView& local,
                                       const std::string& name, const PlanState& plan,
                                       ClusterTime now) {
  std::vector<ReplicaReport> replicas;
  const RecoveryPlan& declaration = state.config.recovery_plans.at(name);
  const bool reachable = site_reachable(state, plan.site);
  const ClusterTime date = date_of(state, now);
  const OfferStatus* status = standby_status(state, name);
  const ClusterTime progressed = last_copy_progress(state, local, plan.site);
  for (const std::string& vm : declaration.vms) {
    const auto declared = state.config.vms.find(vm);
    if (declared == state.config.vms.end()) continue;
    const VmId& id = declared->second.domain.uuid;
    const PlanVm* standby = standby_disks(state, name, id);
    ReplicaReport& replica = replicas.emplace_back(ReplicaReport{name, vm});
    const auto observed = local.replication.find(id);
    ReplicaCheck check;
    if (observed != local.replication.end() && standby != nullptr && is_replica(standby->disks)) {
      const VmReplication& latest = observed->second;
      replica.newest = latest.newest;
      replica.oldest = latest.oldest;
      // Points are dated by wall clocks, and those of the sites may differ.
      if (latest.newest) replica.age = std::max(date - *latest.newest, Duration(0));
      replica.bytes = latest.bytes;
      replica.transfer = latest.transfer;
      check = latest.check;
      report_point_disks(state, id, latest, replica);
      if (!std::string_view(latest.error).empty()) {
        replica.reason = notice::replica_cycle_failed(latest.error);
      }
    }
    const bool is_failing = status != nullptr && status->failing.contains(id);
    if (is_failing && !replica.reason)
      replica.reason = notice::replica_cycle_failed(status->failing.at(id));
    if (!reachable) {
      replica.reason = notice::replica_link_down(plan.site);
    } else if (standby == nullptr) {
      replica.reason = notice::replica_not_accepted(plan.site);
    } else if (auto problem = access_problem(state, plan, id)) {
      replica.reason = std::move(problem);
    }
    replica.state = replica_condition(plan, standby, replica, declaration.rpo, is_failing);
    if (replica.state == ReplicaCondition::copying && plan.vms.contains(id)) {
      replica.reason = first_copy_problem(plan.vms.at(id), progressed, now);
      if (replica.reason) replica.state = ReplicaCondition::missing;
    }
    if (!local.active) replica.state = std::min(replica.state, ReplicaCondition::unknown);
    report_replica_check(check, declaration.compare_every, date, replica);
  }
  return replicas;
}

// Returns one notice for the worst condition, however many VMs the plan has, or nullopt if that
// condition needs no operator. Precondition: the plan has a VM.
std::optional<Notice> replica_alarm(const ClusterState& state, const RecoveryPlanReport& plan) {
  const auto count =
      static_cast<std::size_t>(std::ranges::count(plan.vms, plan.state, &ReplicaReport::state));
  const auto total = count > 1 ? std::optional(count) : std::nullopt;
  const ReplicaReport& oldest = *std::max_element(
      plan.vms.begin(), plan.vms.end(), [&](const ReplicaReport& a, const ReplicaReport& b) {
        return std::pair(a.state == plan.state, a.age) < std::pair(b.state == plan.state, b.age);
      });
  if (plan.state == ReplicaCondition::diverged) {
    return notice::alarm_plan_diverged(plan.name, plan.owner ? plan.peer : state.name);
  }
  if (plan.state == ReplicaCondition::missing) {
    return notice::alarm_replica_missing(plan.name, oldest.vm, total, oldest.reason);
  }
  if (plan.state != ReplicaCondition::late) return std::nullopt;
  return notice::alarm_replica_late(plan.name, oldest.vm, *oldest.age, plan.rpo, total,
                                    oldest.reason);
}

SiteOperationReport report_site_operation(const ClusterState& state, const std::string& plan,
                                          const SiteOperation& open) {
  SiteOperationReport report{open.id.str(), open.kind, open.phase, open.since};
  for (const auto& [id, error] : open.errors) {
    report.errors.push_back(notice::alarm_site_operation_retrying(yaml_value(open.kind), plan,
                                                                  vm_name(state, id), error));
  }
  // No task begins for such a replica, so none reports an error.
  const PlanState& record = state.sites.plans.at(plan);
  for (const auto& [id, member] : record.vms) {
    if (auto blocker = replica_blocker(state, record, id)) report.errors.push_back(*blocker);
  }
  if (open.phase == SitePhase::handed_over) {
    const auto blocker = operation_blocker(state, plan);
    if (blocker == notice::plan_peer_guards_points) report.errors.push_back(*blocker);
  }
  return report;
}

// Precondition: this site is the plan's standby.
void report_plan_test(const ClusterState& state, bool synced, ClusterTime now,
                      RecoveryPlanReport& report) {
  const RecoveryPlan& declaration = state.config.recovery_plans.at(report.name);
  const SiteTests none;
  const SiteTests* found = site_tests(state, report.name);
  const SiteTests& tests = found == nullptr ? none : *found;
  report.last_test = tests.last;
  if (tests.open) report.test_since = tests.open->since;
  const auto ended_as = [&](SiteTestOutcome outcome) {
    return tests.last && tests.last->result.outcome == outcome;
  };
  const auto due = site_test_due(state, report.name);
  const Duration grace =
      declaration.test_timeout + std::max(declaration.test_every / 2, kMinPlanTestGrace);
  if (ended_as(SiteTestOutcome::failed)) {
    report.test_state = BackupStatus::failing;
    report.test_reason = notice::alarm_plan_test_failed(report.name, tests.last->result.detail);
  } else if (due && now > *due + grace) {
    report.test_state = BackupStatus::overdue;
    report.test_reason = notice::alarm_plan_test_overdue(
        report.name, *due, tests.uncounted ? tests.uncounted->result.detail : DisplayText());
  } else if (ended_as(SiteTestOutcome::incomplete)) {
    report.test_state = BackupStatus::incomplete;
    report.test_reason = notice::plan_test_not_complete(report.name, tests.last->result.detail);
  } else if (!synced) {
    report.test_state = BackupStatus::unknown;
  } else if (tests.last) {
    report.test_state = BackupStatus::ok;
  } else {
    report.test_state =
        declaration.test_every == Duration(0) ? BackupStatus::off : BackupStatus::pending;
  }
}

// A replica that is not current has an alarm of its own, which also explains the missing instants.
void report_shared_instant(const ClusterState& state, const LocalView& local, ClusterTime now,
                           RecoveryPlanReport& report) {
  const RecoveryPlan& declaration = state.config.recovery_plans.at(report.name);
  const Duration every = declaration.instant_every;
  report.instant_every = every;
  report.instant = shared_instant(state, report.name, local.replication);
  if (every == Duration(0) || report.state != ReplicaCondition::ok) return;
  if (report.instant && date_of(state, now) - *report.instant <= oldest_instant_age(declaration))
    return;
  report.instant_alarm = notice::alarm_plan_instant_late(report.name, every, report.instant);
}

// Returns a VM that has no recovery point although it had one under the present owner, or nullopt.
std::optional<VmId> vm_with_lost_point(const PlanState& plan) {
  for (const auto& [id, member] : plan.vms) {
    if (member.empty_since && member.protected_in == plan.generation) return id;
  }
  return std::nullopt;
}

// Returns the alarm about the replicas, except those that have just been offered to the standby.
std::optional<Notice> due_replica_alarm(const ClusterState& state, const PlanState& plan,
                                        ClusterTime now, RecoveryPlanReport report) {
  std::erase_if(report.vms, [&](const ReplicaReport& replica) {
    if (replica.reason != notice::replica_not_accepted) return false;
    const auto member = plan.vms.find(state.config.vms.at(replica.vm).domain.uuid);
    return member != plan.vms.end() && now - member->second.since <= kExchangeTime &&
           !member->second.protected_in;
  });
  if (report.vms.empty()) return std::nullopt;
  report.state = std::ranges::min_element(report.vms, {}, &ReplicaReport::state)->state;
  if (auto alarm = replica_alarm(state, report)) return alarm;
  const std::optional<VmId> lost = vm_with_lost_point(plan);
  if (!lost || report.state != ReplicaCondition::copying) return std::nullopt;
  return notice::alarm_replica_missing(report.name, vm_name(state, *lost), std::nullopt,
                                       std::nullopt);
}

// Returns the problems of the plan, except those that only mean that a change has not arrived yet,
// or that a first copy is still being made.
std::vector<Notice> due_problems(const ClusterState& state, const RecoveryPlanReport& report,
                                 ClusterTime now) {
  std::vector<Notice> problems = report.problems;
  const PlanState* plan = plan_state(state, report.name);
  if (problems.empty() || plan == nullptr) return problems;
  const bool exchanges = is_exchanging(state, *plan, now);
  const bool awaits_points =
      !vm_with_lost_point(*plan) && (exchanges || report.state == ReplicaCondition::copying);
  std::erase_if(problems, [&](const Notice& problem) {
    if (problem == notice::plan_not_received || problem == notice::plan_not_checked) {
      return exchanges;
    }
    const bool lacks_point =
        problem == notice::plan_has_no_instant ||
        (problem == notice::plan_vm_unplaced && problem.contains(notice::plan_vm_without_point));
    return lacks_point && awaits_points;
  });
  return problems;
}

RecoveryPlanReport report_recovery_plan(const ClusterState& state, const LocalView& local,
                                        const std::string& name, const PlanState& plan,
                                        ClusterTime now) {
  RecoveryPlanReport report{name, plan.site, plan.home, plan.is_owner(), plan.generation.value};
  report.cleared = plan.cleared;
  report.peer_reachable = local.active && site_reachable(state, plan.site);
  if (report.owner && !plan.cleared) {
    report.blocked_by = why_not_cleared(state, name);
  }
  if (plan.receiving_node) report.receiving_node = node_name(state, plan.receiving_node->node);
  if (plan.operation) report.operation = report_site_operation(state, name, *plan.operation);
  report.last_operation = plan.last;
  // A deleted plan stays until the other site has confirmed its end.
  if (!state.config.recovery_plans.contains(name)) return report;
  report.rpo = state.config.recovery_plans.at(name).rpo;
  report.vms = replicas_of(state, local, name, plan, now);
  if (!report.vms.empty()) {
    report.state = std::ranges::min_element(report.vms, {}, &ReplicaReport::state)->state;
    report.reason = due_replica_alarm(state, plan, now, report);
  }
  report_shared_instant(state, local, now, report);
  report.problems = plan_problems(state, name);
  // In the other states, a failback is not expected to work yet.
  const bool has_points = report.state == ReplicaCondition::ok ||
                          report.state == ReplicaCondition::late ||
                          report.state == ReplicaCondition::failing;
  const OfferStatus* status = standby_status(state, name);
  if (has_points && status != nullptr && plan.home != report.owner)
    report.problems = status->problems;
  if (report.instant_alarm) std::erase(report.problems, notice::plan_has_no_instant(name));
  if (report.state == ReplicaCondition::failing && report.problems.empty()) {
    report.reason =
        notice::alarm_plan_not_ready(name, replica_errors(state, name).at(0), std::nullopt);
  }
  if (report.state == ReplicaCondition::ok) {
    const bool is_incomplete = std::ranges::any_of(report.vms, [](const ReplicaReport& vm) {
      return vm.check_alarm == notice::alarm_replica_incomplete;
    });
    if (report.instant_alarm || is_incomplete) report.state = ReplicaCondition::late;
    if (!report.peer_reachable) report.state = ReplicaCondition::disconnected;
    if (!report.problems.empty()) report.state = ReplicaCondition::not_ready;
  }
  if (auto refused = refused_request(state, name)) {
    report.problems.insert(report.problems.begin(), std::move(*refused));
  }
  for (const auto& [id, member] : plan.vms) {
    if (auto error = after_start_problem(state, id)) report.after_start_errors.push_back(*error);
  }
  if (!report.owner) report_plan_test(state, local.active, now, report);
  return report;
}

// Returns the sites whose clocks differ too much from those of this site, and by how much.
std::map<std::string, Duration> clock_differences(const ClusterState& state,
                                                  const LocalView& local) {
  std::map<std::string, Duration> differences;
  for (const auto& [vm, observed] : local.replication) {
    if (observed.clock_difference <= kMaxClockDifference) continue;
    const std::string* name = plan_of(state, vm);
    const PlanState* plan = name != nullptr ? plan_state(state, *name) : nullptr;
    if (plan != nullptr) differences[plan->site] = observed.clock_difference;
  }
  return differences;
}

PeerSiteReport report_peer_site(const ClusterState& state, const std::string& name, bool synced,
                                ClusterTime now) {
  PeerSiteReport report{name};
  for (const auto& [plan, offer] : state.sites.records.offers) {
    if (offer.site != name || state.sites.plans.contains(plan)) continue;
    const std::vector<Notice> problems = plan_problems(state, plan);
    if (problems.empty()) continue;
    report.refused_plans.push_back(notice::alarm_plan_refused(plan, name, problems.front()));
  }
  const auto peer = state.sites.peers.find(name);
  const bool known = peer != state.sites.peers.end();
  report.is_new = known && peer->second.new_since && now - *peer->second.new_since <= kPairingTime;
  const auto credentials = state.sites.credentials.find(name);
  if (credentials == state.sites.credentials.end()) {
    report.reason =
        report.is_new ? notice::site_awaits_pairing(name) : notice::alarm_site_not_paired(name);
    return report;
  }
  report.certificate_expires = credentials->second.own.expires;
  if (site_reachable(state, name)) {
    report.reachable = synced;
    return report;
  }
  report.is_new = report.is_new && date_of(state, now) < *report.certificate_expires;
  if (report.is_new) {
    report.reason = notice::site_awaits_contact(name, peer->second.error);
    return report;
  }
  if (known && peer->second.last_contact != ClusterTime{})
    report.last_contact = peer->second.last_contact;
  report.reason = date_of(state, now) >= *report.certificate_expires
                      ? notice::alarm_site_certificate_expired(name, *report.certificate_expires)
                      : notice::alarm_site_unreachable(name, report.last_contact,
                                                       known ? peer->second.error : DisplayText());
  return report;
}

}  // namespace

std::vector<ReplicaReport> report_replicas(const ClusterState& state, const LocalView& local,
                                           ClusterTime now) {
  std::vector<ReplicaReport> all;
  for (const auto& [name, plan] : state.sites.plans) {
    if (!state.config.recovery_plans.contains(name)) continue;
    std::vector<ReplicaReport> replicas = replicas_of(state, local, name, plan, now);
    std::move(replicas.begin(), replicas.end(), std::back_inserter(all));
  }
  return all;
}

DisasterRecoveryReport report_disaster_recovery(const ClusterState& state, const LocalView& local,
                                                ClusterTime now) {
  DisasterRecoveryReport report;
  for (const auto& [name, site] : state.config.sites) {
    report.sites.push_back(report_peer_site(state, name, local.active, now));
  }
  for (const auto& [name, plan] : state.sites.plans) {
    report.plans.push_back(report_recovery_plan(state, local, name, plan, now));
  }
  return report;
}

void report_site_alarms(const ClusterState& state, const LocalView& local, StatusReport& report) {
  std::vector<Notice>& alarms = report.alarms;
  const ClusterTime date = date_of(state, report.time);
  for (const auto& [site, difference] : clock_differences(state, local)) {
    alarms.push_back(notice::alarm_site_clock_differs(site, difference));
  }
  const DisasterRecoveryReport& recovery = report.disaster_recovery;
  for (const RecoveryPlanReport& plan : recovery.plans) {
    if (plan.blocked_by) alarms.push_back(*plan.blocked_by);
    if (plan.operation && !plan.operation->errors.empty()) {
      alarms.push_back(plan.operation->errors.front());
    }
    // A resynchronization copies whole disks, and no VM is down meanwhile.
    if (const auto& open = plan.operation; open && open->phase != SitePhase::resyncing &&
                                           report.time - open->since > kSlowSiteOperation) {
      alarms.push_back(
          notice::alarm_site_operation_slow(yaml_value(open->kind), plan.name, open->since));
    }
    alarms.insert(alarms.end(), plan.after_start_errors.begin(), plan.after_start_errors.end());
  }
  for (const PeerSiteReport& site : recovery.sites) {
    if (site.reason && !site.is_new) alarms.push_back(*site.reason);
    alarms.insert(alarms.end(), site.refused_plans.begin(), site.refused_plans.end());
    const auto& expires = site.certificate_expires;
    if (!expires || *expires - date > kCertificateWarning) continue;
    if (*expires > date) {
      alarms.push_back(notice::alarm_site_certificate_expires(site.name, *expires));
    } else if (!site.reason) {
      alarms.push_back(notice::alarm_site_certificate_expired(site.name, *expires));
    }
  }
  for (const RecoveryPlanReport& plan : recovery.plans) {
    if (plan.reason) alarms.push_back(*plan.reason);
    if (plan.instant_alarm) alarms.push_back(*plan.instant_alarm);
    for (const ReplicaReport& replica : plan.vms) {
      if (replica.check_alarm) alarms.push_back(*replica.check_alarm);
    }
    const std::vector<Notice> problems = due_problems(state, plan, report.time);
    if (const std::size_t count = problems.size(); count > 0) {
      alarms.push_back(notice::alarm_plan_not_ready(
          plan.name, problems.front(), count > 1 ? std::optional(count - 1) : std::nullopt));
    }
    if (plan.test_state == BackupStatus::failing || plan.test_state == BackupStatus::overdue) {
      alarms.push_back(*plan.test_reason);
    }
  }
}

void report_replica_coverage(StatusReport& report) {
  std::set<std::string_view> current;
  for (const RecoveryPlanReport& plan : report.disaster_recovery.plans) {
    for (const ReplicaReport& replica : plan.vms) {
      if (replica.state == ReplicaCondition::ok) current.insert(replica.vm);
    }
  }
  for (const VmReport& vm : report.vms) {
    if (!vm.node.empty() && current.contains(vm.name)) ++report.coverage.replicated;
  }
}

}  // namespace clusterd
