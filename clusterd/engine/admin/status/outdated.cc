#include "clusterd/engine/admin/status/outdated.h"

#include <algorithm>

#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/notices/outdated.h"
#include "clusterd/notices/replica.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

Notice outdated_cause(const LocalView& local) {
  if (local.waiting == notice::cached_state_outdated) return notice::outdated_unresponsive();
  if (local.waiting == notice::waiting_for_relay) return notice::outdated_no_relay();
  if (local.ring_stalled) return notice::outdated_ring_stalled();
  return local.quorate ? notice::outdated_not_synced() : notice::outdated_no_quorum();
}

// It is better to show one of these after it has ended than to hide one that has not.
bool warns_of_two_copies(const Notice& alarm) {
  return alarm == notice::alarm_vm_duplicate || alarm == notice::alarm_node_fenced_but_alive ||
         alarm == notice::alarm_node_replaced;
}

void withhold_series(BackupSeriesReport& series) {
  series.reason.reset();
  series.deadline.reset();
  const bool is_declared =
      series.state == BackupStatus::off || series.state == BackupStatus::no_policy;
  if (!is_declared) series.state = BackupStatus::unknown;
}

void withhold_backups(BackupReport& backups) {
  for (VmBackupReport& vm : backups.vms) {
    for (BackupSeriesReport* series : {&vm.backup, &vm.test, &vm.copy}) withhold_series(*series);
    vm.next.reset();
    vm.frozen_since.reset();
  }
  for (RepositoryReport& one : backups.repositories) {
    for (BackupSeriesReport* series : {&one.prune, &one.check, &one.scan}) withhold_series(*series);
    one.alarms.clear();
    one.warnings.clear();
  }
}

void withhold_plan(RecoveryPlanReport& plan) {
  plan.state = ReplicaCondition::unknown;
  plan.peer_reachable = false;
  plan.reason.reset();
  plan.problems.clear();
  plan.after_start_errors.clear();
  plan.instant_alarm.reset();
  plan.test_reason.reset();
  if (plan.test_state && plan.test_state != BackupStatus::off) {
    plan.test_state = BackupStatus::unknown;
  }
  for (ReplicaReport& replica : plan.vms) {
    replica.state = ReplicaCondition::unknown;
    replica.reason.reset();
    replica.age.reset();
    replica.transfer = {};
    replica.check_alarm.reset();
  }
}

}  // namespace

std::optional<Notice> outdated_notice(const ClusterState& state, const LocalView& local) {
  if (is_current(local)) return std::nullopt;
  if (state.cluster != ClusterId{}) {
    return notice::outdated(outdated_cause(local), date_of(state, state.time));
  }
  // A node without a state cannot rule out that the others have one, until it has met them.
  if (!local.waiting || local.waiting == notice::waiting_for_init) return std::nullopt;
  return notice::outdated(outdated_cause(local), std::nullopt);
}

Notice last_known_reason(const LocalView& local, std::string_view last) {
  if (local.ring_stalled) return notice::stale_ring_stalled(last);
  return local.quorate ? notice::stale_not_synced(last) : notice::stale_no_quorum(last);
}

void withhold_conclusions(VmReport& vm) {
  vm.readiness.reset();
  vm.recovery.reset();
  vm.start_blocked.reset();
}

void withhold_conclusions(const LocalView& local, StatusReport& report) {
  std::erase_if(report.alarms, [&](const Notice& alarm) {
    return !warns_of_two_copies(alarm) && std::ranges::count(local.alarms, alarm) == 0;
  });
  report.reserve.reset();
  report.scheduling.violations.clear();
  withhold_backups(report.backups);
  for (PeerSiteReport& site : report.disaster_recovery.sites) {
    site = {.name = site.name, .certificate_expires = site.certificate_expires};
  }
  for (RecoveryPlanReport& plan : report.disaster_recovery.plans) withhold_plan(plan);
}

void withhold_conclusions(const LocalView& local, ExplainReport& report) {
  withhold_conclusions(report.vm);
  report.nodes.clear();
  report.reasons = {notice::explain_not_synced(local.waiting)};
  if (report.vm.reason) report.reasons.push_back(*report.vm.reason);
}

}  // namespace clusterd
