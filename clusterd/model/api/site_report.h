// The part of the status that describes disaster recovery. docs/reference/states.md explains the
// names.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/api/backup_report.h"
#include "clusterd/model/data/site_state.h"

namespace clusterd {

// The condition of a VM's replica at the standby site, from the worst to the best.
enum class ReplicaCondition : std::uint8_t {
  diverged,   // the standby's disks are no replica until `site reprotect`
  missing,    // there is no recovery point, and no transfer makes progress
  late,       // the newest recovery point is older than the RPO
  failing,    // the standby has a lasting error, or could not activate the replica
  unknown,    // this node has no current report
  copying,    // the first recovery point is being transferred
  switching,  // the plan is moving to the other site
  // The next two apply only to a plan, whose replicas are all `ok`.
  not_ready,     // a failover would not work
  disconnected,  // the other site is unreachable, so nothing is replicated
  ok,
};
constexpr auto yaml_values(ReplicaCondition) {
  return schema::values_up_to<ReplicaCondition::ok>("diverged", "missing", "late", "failing",
                                                    "unknown", "copying", "switching", "not_ready",
                                                    "disconnected", "ok");
}

struct ReplicaReport {
  std::string plan;
  std::string vm;
  ReplicaCondition state = ReplicaCondition::unknown;
  std::optional<Notice> reason{};       // why the last cycle has failed, or none can run
  std::optional<ClusterTime> newest{};  // recovery point
  std::optional<ClusterTime> oldest{};  // known at the standby only
  std::optional<Duration> age{};        // of `newest`
  std::uint64_t bytes = 0;              // on the link; restarts when another node takes over
  BackupProgress transfer{};            // of a large delta
  // Every change of the disks or the replica before this time has been found, however it was made.
  std::optional<ClusterTime> compared{};
  // The newest point is incomplete, a difference was found, or `compare_every` is not kept.
  std::optional<Notice> check_alarm{};
  PointDisks disks{};  // of `newest`; empty for a storage adapter
  // The next two are known at the standby only.
  std::optional<ClusterTime> complete{};  // the newest point without a missing disk
  std::vector<std::string> omitted{};     // the targets of declared disks that `newest` lacks
  CLUSTERD_FIELDS(s.plan, s.vm, s.state, s.reason, s.newest, s.oldest, s.age, s.bytes, s.transfer,
                  s.compared, s.check_alarm, s.disks, s.complete, s.omitted);
};

struct SiteOperationReport {
  std::string id;
  SiteOpKind kind = SiteOpKind::switchover;
  SitePhase phase = SitePhase::stopping;
  ClusterTime since{};
  std::vector<Notice> errors{};  // of tasks that are being retried
  CLUSTERD_FIELDS(s.id, s.kind, s.phase, s.since, s.errors);
};

struct RecoveryPlanReport {
  std::string name;
  std::string peer;
  bool home = false;
  bool owner = false;
  std::uint64_t generation = 0;
  bool cleared = false;
  bool peer_reachable = false;
  std::optional<Notice> blocked_by{};  // why the owner does not start the VMs (P1)
  Duration rpo{0};
  ReplicaCondition state = ReplicaCondition::unknown;  // at best the worst of `vms`
  std::optional<Notice> reason{};                      // the alarm for that state
  std::string receiving_node{};                        // empty if this site has none
  std::optional<SiteOperationReport> operation{};
  std::optional<EndedSiteOperation> last_operation{};
  std::vector<Notice> problems{};            // why a failover would not work
  std::vector<Notice> after_start_errors{};  // commands that are being retried
  std::optional<BackupStatus> test_state{};  // nullopt at the owner, which knows no tests
  std::optional<Notice> test_reason{};       // why the test is overdue, failing or incomplete
  std::optional<ClusterTime> test_since{};   // set while the copies of a test may exist
  std::optional<FinishedSiteTest> last_test{};
  std::vector<ReplicaReport> vms{};  // by name
  Duration instant_every{0};
  std::optional<ClusterTime> instant{};   // the newest one of which all VMs have a point
  std::optional<Notice> instant_alarm{};  // `instant_every` is not kept
  CLUSTERD_FIELDS(s.name, s.peer, s.home, s.owner, s.generation, s.cleared, s.peer_reachable,
                  s.blocked_by, s.rpo, s.state, s.reason, s.receiving_node, s.operation,
                  s.last_operation, s.problems, s.after_start_errors, s.test_state, s.test_reason,
                  s.test_since, s.last_test, s.vms, s.instant_every, s.instant, s.instant_alarm);
};

// Returns the age of a VM's data at the start of a test. A later point has the age 0.
[[nodiscard]] inline std::optional<Duration> data_age(const FinishedSiteTest& test,
                                                      const TestedVm& vm) {
  if (!vm.point) return std::nullopt;
  return std::max(Duration(0), test.started - *vm.point);
}

struct PeerSiteReport {
  std::string name;
  bool reachable = false;
  std::optional<ClusterTime> last_contact{};         // set only while it is unreachable
  std::optional<ClusterTime> certificate_expires{};  // nullopt: the sites are not paired
  std::optional<Notice> reason{};                    // why it is unreachable
  std::vector<Notice> refused_plans{};               // new plans that it has offered
  bool is_new = false;  // it is being paired, so `reason` is the next step and not an alarm
  CLUSTERD_FIELDS(s.name, s.reachable, s.last_contact, s.certificate_expires, s.reason,
                  s.refused_plans, s.is_new);
};

struct DisasterRecoveryReport {
  std::vector<PeerSiteReport> sites;
  std::vector<RecoveryPlanReport> plans;
  CLUSTERD_FIELDS(s.sites, s.plans);
};

}  // namespace clusterd
