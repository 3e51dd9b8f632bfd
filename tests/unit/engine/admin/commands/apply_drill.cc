// The lease of a drill, its proofs, and the conditions and the course of its fences (R39).
#include <algorithm>

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/cluster/fencing/plan_fencing.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/placement/protection/downtime.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/hung_libvirt.h"
#include "tests/support/logged_cluster.h"

namespace clusterd::apply_drill_test {
namespace {

using std::chrono::hours;
using std::chrono::seconds;
using test::n1;
using test::n2;
using test::n3;

// `web` stands in for the canary, and is alone on the drained node n1.
struct DrillCluster : test::LoggedCluster {
  DrillCluster() {
    node_state("n1").maintenance = true;
    node_state("n1").watchdog = WatchdogStatus{host("n1").boot, true, seconds(20), seconds(5), 3};
    REQUIRE_FALSE(send(BeginDrill{}));
  }
  std::optional<Notice> send(DrillCommand::Action action, std::uint64_t owner = 1,
                             NodeId from = n2) {
    return deliver(DrillCommandEntry{{web, owner, std::move(action)}, 1, "alice"}, from).rejection;
  }
  bool rejects_fence(NoticeCode cause, NodeId from = n2) {
    const auto by_device = send(FenceForDrill{"n1", {"bmc-n1"}}, 1, from);
    const auto by_watchdog = send(FenceForDrill{"n1", {}}, 1, from);
    return by_device && by_device->contains(cause) && by_watchdog && by_watchdog->contains(cause) &&
           !node_state("n1").fence_requested && !node_state("n1").announced_exit;
  }
  bool plans(PowerOpKind kind) {
    return std::ranges::any_of(plan_power(state(), now()).intents, [&](const OperatePower& one) {
      return one.kind == kind && one.target.node == n1;
    });
  }
  StatusReport status() {
    LocalView local;
    local.quorate = local.active = true;
    return report_status(state(), local, now());
  }
  bool raises(NoticeCode alarm) {
    return std::ranges::count(status().alarms, alarm.name, &Notice::code) != 0;
  }
};

TEST_CASE_METHOD(DrillCluster, "drill: another client takes over only when the lease has ended") {
  CHECK(send(BeginDrill{}, 2) == notice::drill_in_progress);
  wait(kDrillLease - Duration(1));
  CHECK(send(RenewDrill{}, 2) == notice::drill_not_running);
  CHECK_FALSE(raises(notice::alarm_drill_abandoned));
  wait(Duration(1));
  CHECK(raises(notice::alarm_drill_abandoned));
  CHECK(send(BeginDrill{}, 2) == notice::drill_in_progress);
  CHECK_FALSE(send(RenewDrill{}, 2));
  CHECK(send(FenceForDrill{"n1", {}}) == notice::drill_not_running);
  CHECK_FALSE(send(EndDrill{.is_clean = false}, 2));
  CHECK(raises(notice::alarm_drill_abandoned));
  CHECK_FALSE(send(RenewDrill{}, 3));
  CHECK_FALSE(send(EndDrill{}, 3));
  CHECK_FALSE(state().drill.run);
  CHECK_FALSE(state().drill.last);
}

TEST_CASE_METHOD(DrillCluster, "drill: a scheduled one begins once, and a missed one is an alarm") {
  REQUIRE_FALSE(send(EndDrill{DrillResult{}}));
  CHECK(send(BeginDrill{true}) == notice::drill_not_due);
  state().config.cluster.drill_every = hours(48);
  wait(hours(48) - Duration(1));
  CHECK(send(BeginDrill{true}) == notice::drill_not_due);
  wait(hours(24));
  CHECK(status().drill.due);
  CHECK_FALSE(raises(notice::alarm_drill_overdue));
  wait(Duration(1));
  CHECK(raises(notice::alarm_drill_overdue));
  REQUIRE_FALSE(send(BeginDrill{true}));
  REQUIRE_FALSE(send(EndDrill{DrillResult{.failure = notice::external_message("no")}}));
  CHECK(send(BeginDrill{true}) == notice::drill_not_due);
  CHECK(raises(notice::alarm_drill_failed));
  CHECK_FALSE(raises(notice::alarm_drill_overdue));
}

TEST_CASE_METHOD(DrillCluster, "drill: the log rejects a fence that could harm anything else") {
  SECTION("of a node that is not drained") {
    node_state("n1").maintenance = false;
    CHECK(rejects_fence(notice::drill_node_not_drained));
  }
  SECTION("of a node with another VM") {
    vm("db", {.on = "n1"});
    CHECK(rejects_fence(notice::drill_node_has_vm));
  }
  SECTION("of a node with an undeclared domain") {
    node_state("n1").facts.undeclared[VmId{test::numbered_uuid(7, 7)}].name = "stray";
    CHECK(rejects_fence(notice::drill_node_has_vm));
  }
  SECTION("of a node that quorum needs") {
    dies("n3");
    CHECK(rejects_fence(notice::member_fence_needed_for_quorum));
  }
  SECTION("while another node is lost") {
    leaves_ring(n3);
    CHECK(rejects_fence(notice::drill_other_node_absent));
  }
  SECTION("of the node of the drill") {
    CHECK(rejects_fence(notice::drill_fence_own_node, n1));
  }
}

TEST_CASE_METHOD(DrillCluster, "drill: a fenced node is powered on, and has not failed") {
  state().config.cluster.max_fences_per_hour = 1;
  REQUIRE_FALSE(send(FenceForDrill{"n1", {"bmc-n1"}}));
  REQUIRE(plans(PowerOpKind::fence));
  CHECK(deliver(forced(NodeCommandKind::undrain, "n1")).rejection == notice::drill_fence_pending);
  must(power(PowerOpKind::fence, "n1"));
  leaves_ring(n1);
  PowerOperationResult result = bmc_reports("n1", Power::off);
  result.took = seconds(7);
  must(result);
  CHECK(plans(PowerOpKind::power_on));
  CHECK(node_state("n1").unclean_exits.empty());
  CHECK_FALSE(fence_blocker(state(), now()));
  CHECK(node_state("n1").proofs.devices.at("bmc-n1").took == seconds(7));
  REQUIRE_FALSE(send(RecordProof{"n1", ProvenPart::device, "bmc-n1"}));
  CHECK(status().nodes.at(0).fence_devices.at(0).proof.passed == now());
}

TEST_CASE_METHOD(DrillCluster, "drill: the device fences a node that its watchdog has not reset") {
  REQUIRE_FALSE(send(FenceForDrill{"n1", {}}));
  in_ring_without_daemon(n1);
  CHECK(plan_lease_ends(state(), now()).nodes.contains(n1));
  wait(seconds(20 + 2 * 5));  // the latest reset
  CHECK_FALSE(plans(PowerOpKind::fence));
  SECTION("before the wait for the watchdog ends") {
    wait(seconds(9));
    REQUIRE(seconds(39) < shortest_wait(seconds(20), seconds(5)) - ping_interval(seconds(20)));
    CHECK(plans(PowerOpKind::fence));
  }
  SECTION("but lets the watchdog confirm a reset") {
    leaves_ring(n1);
    wait(seconds(12));
    CHECK_FALSE(plans(PowerOpKind::fence));
    wait(seconds(10));
    CHECK(plans(PowerOpKind::fence));
  }
}

TEST_CASE_METHOD(DrillCluster, "drill: a watchdog that has failed confirms no death") {
  REQUIRE(can_confirm_by_watchdog(state(), n1));
  const Notice cause = notice::external_message("no");
  REQUIRE_FALSE(send(RecordProof{"n1", ProvenPart::watchdog, "", cause}));
  CHECK_FALSE(can_confirm_by_watchdog(state(), n1));
  CHECK(raises(notice::alarm_watchdog_failed_drill));
  leaves_ring(n1);
  CHECK(deliver(WatchdogExpired{host("n1")}).rejection == notice::watchdog_failed_drill);
  REQUIRE_FALSE(send(RecordProof{"n1", ProvenPart::watchdog}));
  CHECK_FALSE(deliver(WatchdogExpired{host("n1")}).rejection);
}

TEST_CASE_METHOD(DrillCluster, "drill: a reset in software is no proof of the watchdog") {
  WatchdogStatus returned = *node_state("n1").watchdog;
  returned.last_reset = "a minute ago";
  returned.missed_reset = true;
  const bool reported_first = GENERATE(false, true);
  if (reported_first) REQUIRE_FALSE(deliver(ReportWatchdog{returned}, n1).rejection);
  REQUIRE_FALSE(send(RecordProof{"n1", ProvenPart::watchdog}));
  if (!reported_first) REQUIRE_FALSE(deliver(ReportWatchdog{returned}, n1).rejection);
  CHECK_FALSE(can_confirm_by_watchdog(state(), n1));
  CHECK_FALSE(node_state("n1").proofs.watchdog.passed);
  CHECK(raises(notice::alarm_watchdog_did_not_fire));

  returned.last_reset = "after the repair";
  returned.missed_reset = false;
  REQUIRE_FALSE(deliver(ReportWatchdog{returned}, n1).rejection);
  CHECK_FALSE(can_confirm_by_watchdog(state(), n1));
  REQUIRE_FALSE(send(RecordProof{"n1", ProvenPart::watchdog}));
  CHECK(can_confirm_by_watchdog(state(), n1));
}

TEST_CASE_METHOD(DrillCluster, "drill: the proof of a device ends with its declaration") {
  CHECK(send(RecordProof{"n1", ProvenPart::device, "bmc-n1"}) == notice::drill_device_unconfirmed);
  CHECK(send(RecordProof{"n1", ProvenPart::device, "bmc-n2"}) == notice::drill_device_unknown);
  REQUIRE_FALSE(
      send(RecordProof{"n1", ProvenPart::device, "bmc-n1", notice::external_message("")}));
  CHECK(raises(notice::alarm_device_failed_drill));
  ChangeConfiguration body = change();
  body.upsert.fence_devices["bmc-n1"] = state().config.fence_devices.at("bmc-n1");
  body.upsert.fence_devices["bmc-n1"].options["ip"] = "other";
  must(body);
  CHECK(status().nodes.at(0).fence_devices.at(0).proof == DrillProof{});
}

TEST_CASE_METHOD(DrillCluster, "drill: the predicted downtime has the measured times") {
  node_state("n1").proofs.devices["bmc-n1"].took = seconds(7);
  REQUIRE_FALSE(send(RecordProof{.node = "n2", .took = seconds(3)}));
  const auto predicted = Downtime(state(), seconds(8)).predicted(state().vms.at(web), web);
  REQUIRE(predicted);
  CHECK(predicted->fenced == seconds(7));
  CHECK(predicted->started == seconds(3));
}

}  // namespace
}  // namespace clusterd::apply_drill_test
