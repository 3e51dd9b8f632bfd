#include <algorithm>

#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/admin/status/site_status.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/notices/calendar.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/replica_check.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/site_status.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"
#include "tests/support/plan_records.h"

namespace replica_conditions_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct Standby {
  Standby() {
    cluster.node("n1").node("n2").vm("db").vm("web");
    unrelated = status().alarms;
    local = add_standby_plan(cluster, {{"db", 2s}, {"web", 5s}});
  }

  [[nodiscard]] StatusReport status(Duration later = 0s) const {
    StatusReport report = report_current_status(state, local, state.time + later, nullptr);
    std::erase_if(report.alarms, [&](const Notice& alarm) {
      return std::find(unrelated.begin(), unrelated.end(), alarm) != unrelated.end();
    });
    return report;
  }
  [[nodiscard]] RecoveryPlanReport plan(Duration later = 0s) const {
    return status(later).disaster_recovery.plans.at(0);
  }
  template <class Wanted>
  [[nodiscard]] bool has_alarm(const Wanted& wanted, Duration later = 0s) const {
    const std::vector<Notice> alarms = status(later).alarms;
    return std::any_of(alarms.begin(), alarms.end(),
                       [&](const Notice& alarm) { return alarm == wanted; });
  }
  PlanState& record() { return state.sites.plans.at("shop"); }
  // Makes this site the owner. The other site reports its disks as `role`.
  void take_over(DiskRole role) {
    assume_ownership(state, "shop");
    PlanView& peer = state.sites.peers.at("north").view.emplace().plans["shop"];
    peer.home = true;
    for (const auto& [id, member] : record().vms) peer.vms[id] = {role, is_replica(role)};
  }

  ClusterBuilder cluster;
  ClusterState& state = cluster.state();
  LocalView local{.quorate = true, .active = true};
  std::vector<Notice> unrelated;  // the alarms of the cluster without a plan
};

}  // namespace

TEST_CASE("site status: a replica becomes late by time alone, and one alarm names the oldest") {
  const Standby site;
  CHECK(site.status().alarms.empty());
  CHECK(site.plan(10s).state == ReplicaCondition::ok);
  CHECK(site.plan(10s + 1ms).state == ReplicaCondition::late);
  CHECK(site.plan(10s + 1ms).vms.at(0).state == ReplicaCondition::ok);
  CHECK(site.status(20s).alarms ==
        std::vector{notice::alarm_replica_late("shop", "web", Duration(25s), Duration(15s), 2U,
                                               std::nullopt)});
}

TEST_CASE("site status: a long operation raises an alarm, unless it is resynchronizing") {
  Standby site;
  SiteOperation& open = site.record().operation.emplace();
  open.since = site.state.time;
  open.phase = SitePhase::activating;
  CHECK_FALSE(site.has_alarm(notice::alarm_site_operation_slow, 10min));
  CHECK(site.has_alarm(notice::alarm_site_operation_slow, 11min));
  open.phase = SitePhase::resyncing;
  CHECK_FALSE(site.has_alarm(notice::alarm_site_operation_slow, 11min));
}

TEST_CASE("site status: without a report or a current state, nothing is protected") {
  Standby site;
  SECTION("no report") {
    site.local.replication.erase(site.cluster.vm_id("db"));
    CHECK_FALSE(site.plan().vms.at(0).age);
  }
  SECTION("not synced") {
    site.local.active = false;
    CHECK_FALSE(site.status().disaster_recovery.sites.at(0).reachable);
  }
  CHECK(site.plan().state == ReplicaCondition::unknown);
}

TEST_CASE("site status: a first copy raises an alarm only if it cannot make progress") {
  Standby site;
  const VmId db = site.cluster.vm_id("db");
  site.record().vms.at(db).has_point = false;
  site.local.replication.at(db).newest.reset();
  CHECK(site.plan().state == ReplicaCondition::copying);
  CHECK(site.status().alarms.empty());
  SECTION("a cycle has failed") {
    site.local.replication.at(db).error = "the journal is full";
  }
  SECTION("the link is down") {
    site.state.sites.peers.at("north").in_contact.clear();
    CHECK(site.has_alarm(notice::alarm_site_unreachable));
  }
  CHECK(site.has_alarm(notice::alarm_replica_missing));
}

TEST_CASE("site status: a first copy has limits for its pauses and its duration") {
  Standby site;
  const VmId db = site.cluster.vm_id("db");
  site.record().vms.at(db).has_point = false;
  site.local.replication.erase(site.cluster.vm_id("web"));
  note_plan_change(site.state);
  VmReplication& observed = site.local.replication.at(db) = {};
  CHECK(site.plan(10min).vms.at(0).state == ReplicaCondition::copying);
  CHECK(site.plan(11min).vms.at(0).reason == notice::replica_copy_stalled);
  CHECK(site.has_alarm(notice::alarm_replica_missing, 11min));
  observed.progressed = site.state.time + 24h;
  CHECK(site.plan(24h).vms.at(0).state == ReplicaCondition::copying);
  CHECK(site.plan(24h + 1min).vms.at(0).reason == notice::replica_copy_slow);
}

TEST_CASE("site status: a plan that awaits its check is not ok, and has a minute without alarm") {
  Standby site;
  site.state.sites.records.offers["shop"].status = {Digest(1), true, {notice::plan_not_checked()}};
  note_plan_change(site.state);
  CHECK(site.plan().state == ReplicaCondition::not_ready);
  CHECK(site.plan().problems.size() == 1);
  CHECK(site.status().alarms.empty());
  CHECK(site.has_alarm(notice::alarm_plan_not_ready, 61s));
}

TEST_CASE("site status: a VM that awaits its acceptance hides no other alarm") {
  Standby site;
  site.take_over(DiskRole::replica);
  const VmId db = site.cluster.vm_id("db");
  const bool was_protected = GENERATE(false, true);
  if (was_protected) note_plan_change(site.state);
  site.state.sites.peers.at("north").view->plans.at("shop").vms.erase(db);
  note_plan_change(site.state);
  CHECK(site.plan().state == ReplicaCondition::missing);
  CHECK(site.has_alarm(notice::alarm_replica_missing) == was_protected);
  CHECK(site.has_alarm(notice::alarm_replica_late, 20s) == !was_protected);
  CHECK(site.has_alarm(notice::alarm_replica_missing, 1min));
}

TEST_CASE("site status: a new site raises no alarm while it is being paired") {
  LoggedCluster cluster;
  ClusterState& state = cluster.state();
  const auto alarms = [&](Duration later) {
    StatusReport report;
    report.time = state.time + later;
    const LocalView local{.quorate = true, .active = true};
    report.disaster_recovery = report_disaster_recovery(state, local, report.time);
    CHECK_FALSE(report.disaster_recovery.sites.at(0).reachable);
    CHECK(report.disaster_recovery.sites.at(0).reason);
    report_site_alarms(state, local, report);
    return report.alarms;
  };
  state.config.sites["north"].addresses = {"192.0.2.11"};
  update_plans(state);
  CHECK(alarms(30min).empty());
  CHECK(alarms(31min).at(0) == notice::alarm_site_not_paired);
  cluster.wait(1h);
  PairSiteEntry pair{{"north", SiteCredentials{}}};
  pair.request.credentials->own.expires = state.time + 365 * 24h;
  cluster.must(pair);
  CHECK(alarms(30min).empty());
  CHECK(alarms(31min).at(0) == notice::alarm_site_unreachable);
  SECTION("it has responded once") {
    cluster.must(ReportSiteContact{"north", std::nullopt});
    cluster.must(ReportSiteSilent{"north", state.time, ""});
  }
  SECTION("it is unpaired") {
    cluster.must(PairSiteEntry{{"north"}});
  }
  CHECK(alarms(0s).size() == 1);
}

TEST_CASE("site status: after a failover, earlier reports do not count until a reprotect") {
  Standby site;
  site.take_over(GENERATE(DiskRole::live, DiskRole::diverged));
  CHECK(site.has_alarm(notice::alarm_plan_diverged("shop", "north")));
  CHECK_FALSE(site.plan().vms.at(0).newest);
  site.take_over(DiskRole::replica);
  CHECK(site.plan().state == ReplicaCondition::ok);
}

TEST_CASE("site status: an owner that is not cleared raises an alarm, and a standby does not") {
  Standby site;
  CHECK_FALSE(site.plan().blocked_by);
  site.take_over(DiskRole::replica);
  CHECK_FALSE(site.plan().blocked_by);
  site.record().cleared = false;
  CHECK(site.has_alarm(notice::plan_awaits_site("shop", "north")));
}

TEST_CASE("site status: a new plan that this site has refused raises an alarm") {
  Standby site;
  site.state.sites.records.offers["other"].site = "north";
  CHECK(site.has_alarm(notice::alarm_plan_refused));
}

TEST_CASE("site status: the coverage counts the active VMs that are within their RPO") {
  Standby site;
  site.take_over(DiskRole::replica);
  site.cluster.run("web", "n1");
  CHECK(site.status().coverage.replicated == 1);
  CHECK(site.status(11s).coverage.replicated == 0);
}

TEST_CASE("site status: the age of a replica follows the wall clocks, which date its points") {
  Standby site;
  const Duration before = site.plan().vms.at(0).age.value();
  for (auto& [id, node] : site.state.nodes)
    node.checks.calendar.clock_offset_ms = Duration(1h).count();
  CHECK(site.plan().vms.at(0).age == before + 1h);
  CHECK(site.has_alarm(notice::alarm_replica_late));
}

TEST_CASE("site status: a difference between the clocks of the sites raises an alarm") {
  Standby site;
  CHECK_FALSE(site.has_alarm(notice::alarm_site_clock_differs));
  site.local.replication.begin()->second.clock_difference = 1min;
  CHECK(site.has_alarm(notice::alarm_site_clock_differs));
}

TEST_CASE("site status: a difference in a replica, and an overdue check, raise alarms") {
  Standby site;
  const Duration period = site.state.config.recovery_plans.at("shop").compare_every = 1min;
  ReplicaCheck& check = site.local.replication.begin()->second.check;
  CHECK(site.status().alarms.empty());
  check.add_comparison(site.state.time + -period);
  CHECK(site.status().alarms.empty());
  CHECK(site.has_alarm(notice::alarm_replica_not_compared, 1s));
  // A sweep proves nothing about the time after its beginning.
  check.add_slice(100, 100, 0, site.state.time);
  CHECK(site.has_alarm(notice::alarm_replica_not_compared, 1s));
  check.add_slice(100, 100, 0, site.state.time);
  CHECK(site.status(1s).alarms.empty());
  check.add_slice(50, 100, 1, site.state.time);
  CHECK(site.has_alarm(notice::alarm_replica_difference));
}

TEST_CASE("site status: certificates raise an alarm a month before they expire, and afterwards") {
  Standby site;
  CHECK_FALSE(site.has_alarm(notice::alarm_site_certificate_expires, 334 * 24h));
  CHECK(site.has_alarm(notice::alarm_site_certificate_expires, 336 * 24h));
  if (GENERATE(false, true)) site.state.sites.peers.at("north").in_contact.clear();
  CHECK(site.has_alarm(notice::alarm_site_certificate_expired, 366 * 24h));
  site.state.sites.credentials.clear();
  CHECK(site.has_alarm(notice::alarm_site_not_paired));
}

TEST_CASE("site status: only a passed test that is not overdue is ok") {
  Standby site;
  CHECK(site.plan().test_state == BackupStatus::off);
  site.state.config.recovery_plans.at("shop").test_every = 24h;
  CHECK(site.plan().test_state == BackupStatus::pending);
  CHECK(site.has_alarm(notice::alarm_plan_test_overdue, 13h));
  add_plan_test(site.state, SiteTestOutcome::passed);
  CHECK(site.plan(36h).test_state == BackupStatus::ok);
  CHECK(site.plan(37h).test_state == BackupStatus::overdue);
  add_plan_test(site.state, SiteTestOutcome::incomplete);
  CHECK(site.plan().test_state == BackupStatus::incomplete);
  add_plan_test(site.state, SiteTestOutcome::failed);
  CHECK(site.has_alarm(notice::alarm_plan_test_failed));
}

TEST_CASE("site status: a plan with current replicas is not ok while the other site is down") {
  Standby site;
  if (GENERATE(false, true)) site.take_over(DiskRole::replica);
  site.state.sites.peers.at("north").in_contact.clear();
  CHECK(site.plan().vms.at(0).state == ReplicaCondition::ok);
  CHECK(site.plan().state == ReplicaCondition::disconnected);
}

TEST_CASE("site status: a plan with current replicas is not ok if a failover would not work") {
  Standby site;
  const std::vector problems{notice::plan_no_journal("north")};
  SECTION("at the recovery site") {
    site.state.sites.records.offers["shop"].status = {Digest(1), true, problems};
  }
  SECTION("at the home site, before a failback") {
    site.state.sites.records.failbacks["shop"] = {Digest(1), true, problems};
    site.state.config.recovery_plans.at("shop").received = false;
    site.record().home = true;
    site.record().generation = site.record().generation.next();
    REQUIRE_FALSE(site.record().is_owner());
  }
  CHECK(site.plan().state == ReplicaCondition::not_ready);
  CHECK(site.has_alarm(notice::alarm_plan_not_ready));
}

TEST_CASE("site status: a lasting error of a current replica raises one alarm") {
  Standby site;
  OfferStatus& status = site.state.sites.records.offers["shop"].status = {Digest(1), true};
  status.failing[site.cluster.vm_id("db")] = "no space";
  if (GENERATE(false, true)) status.problems = {notice::plan_replica_unusable("db", "no space")};
  CHECK(site.plan().state == ReplicaCondition::failing);
  CHECK(site.plan().vms.at(1).state == ReplicaCondition::ok);
  CHECK(site.status().alarms.size() == 1);
  CHECK(site.has_alarm(notice::alarm_plan_not_ready));
}

}  // namespace replica_conditions_test
