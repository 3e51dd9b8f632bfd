#include "clusterd/ctl/update/update_checks.h"

#include "clusterd/ctl/core/format.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/mirror_status.h"
#include "clusterd/notices/update.h"
#include "tests/support/catch.h"

namespace clusterd::ctl::update {
namespace {

StatusReport sound_cluster(std::uint32_t nodes, std::uint32_t quorum) {
  StatusReport status;
  status.quorate = status.synced = true;
  for (std::uint32_t number = 1; number <= nodes; ++number) {
    NodeReport& node = status.nodes.emplace_back();
    node.name = "n" + std::to_string(number);
    node.state = NodeStatus::online;
    node.fenceable = true;
    node.fence_devices = {{.name = "bmc", .verified = true}};
    node.votes = {.votes = 1, .quorum = quorum};
  }
  return status;
}

std::vector<Notice> blockers_of_n1(const StatusReport& status, const ForecastReport& forecast = {},
                                   const Outage& outage = {"n1", {"n2"}}) {
  return outage_blockers(json_of(status), json_of(forecast), outage);
}

std::vector<Notice> n1_blocked(const Notice& cause) {
  return {notice::update_node_blocked("n1", cause)};
}

std::vector<Notice> n1_unready(const Notice& cause) {
  return {notice::update_node_not_ready("n1", cause)};
}

TEST_CASE("update: only a release with the test guest is asked to run it") {
  StatusReport status = sound_cluster(3, 2);
  status.nodes[0].feature_level = 3;
  status.nodes[1].feature_level = 4;
  CHECK_FALSE(has_test_guest(json_of(status), "n1"));
  CHECK(has_test_guest(json_of(status), "n2"));
}

TEST_CASE("update: the other nodes must keep their quorum, even with force") {
  const Outage forced{.node = "n1", .members = {"n2"}, .force = true};
  StatusReport status = sound_cluster(3, 2);
  const ForecastReport rejected{.drain_rejected = notice::external_message("x")};
  CHECK(blockers_of_n1(status, rejected) == n1_blocked(*rejected.drain_rejected));
  CHECK(blockers_of_n1(status, rejected, forced).empty());
  status.nodes[2].state = NodeStatus::offline;
  CHECK(blockers_of_n1(status, rejected, forced) == n1_blocked(notice::update_no_quorum()));
}

TEST_CASE("update: one of two nodes may leave with two_node, or while a quorum device votes") {
  CHECK(blockers_of_n1(sound_cluster(2, 1)).empty());
  StatusReport status = sound_cluster(2, 2);
  status.nodes[0].votes.device_votes = 1;
  CHECK(blockers_of_n1(status) == n1_blocked(notice::update_no_quorum()));
  status.nodes[1].votes.device_votes = 1;
  CHECK(blockers_of_n1(status).empty());
}

TEST_CASE("update: an absent member, an outdated status and upgrade-check each block a node") {
  StatusReport status = sound_cluster(5, 3);
  status.nodes[0].restart_blocked_by = notice::external_message("x");
  CHECK(blockers_of_n1(status) == n1_blocked(notice::external_message("x")));
  status.nodes[1].state = NodeStatus::joining;
  CHECK(blockers_of_n1(status) == n1_blocked(notice::ctl_wait_pending("n2", "joining", "")));
  status.synced = false;
  CHECK(blockers_of_n1(status) == n1_blocked(notice::ctl_wait_state_outdated()));
}

TEST_CASE("update: a VM that cannot leave blocks only an update that may reboot") {
  const ForecastReport forecast{.staying = {{"db", "n1", std::nullopt}}};
  CHECK(blockers_of_n1(sound_cluster(3, 2), forecast) == n1_blocked(notice::update_vm_stays("db")));
  CHECK(blockers_of_n1(sound_cluster(3, 2), forecast, {"n1", {}, false}).empty());
}

TEST_CASE("update: both copies of a node's mirrors must be current and compared") {
  StatusReport status = sound_cluster(3, 2);
  status.mirrors = {{.name = "m", .state = MirrorCondition::healthy, .copies = {{"n1"}, {"n2"}}}};
  CHECK(blockers_of_n1(status).empty());
  SECTION("resyncing") {
    status.mirrors[0].state = MirrorCondition::resyncing;
  }
  SECTION("uncompared") {
    status.alarms = {notice::alarm_mirror_uncompared("m", "db")};
  }
  CHECK(blockers_of_n1(status) == n1_blocked(notice::update_mirror_unsafe("m")));
  CHECK(readiness_problems(json_of(status), "n1", known_faults(json_of(status), "n1")) ==
        n1_unready(notice::update_mirror_unsafe("m")));
  CHECK(blockers_of_n1(status, {}, {"n3", {}}).empty());
}

TEST_CASE("update: a node is ready when it has no fault that it lacked before") {
  StatusReport status = sound_cluster(3, 2);
  NodeReport& node = status.nodes[0];
  node.votes.device_votes = 1;
  node.watchdog = WatchdogReport{.armed = true, .trusted = true};
  node.storages = {{.name = "san"}};
  const std::set<std::string> known = known_faults(json_of(status), "n1");
  CHECK(readiness_problems(json_of(status), "n1", known).empty());
  Notice expected;
  SECTION("fence device") {
    node.fence_devices[0].verified = false;
    expected = notice::update_device_unverified("bmc");
  }
  SECTION("storage") {
    node.storages[0].lost = true;
    expected = notice::update_storage_lost("san");
  }
  SECTION("quorum device") {
    node.votes.device_votes = 0;
    expected = notice::update_no_device_vote();
  }
  SECTION("condition") {
    node.conditions = {{.kind = ConditionKind::guest_network, .subject = "br0"}};
    expected = notice::update_condition("guest_network", "br0");
  }
  SECTION("libvirt") {
    node.reason = expected = notice::external_message("x");
  }
  SECTION("a missing disk") {
    status.vms = {{.name = "db"}};
    status.vms[0].readiness = ReadinessReport{
        .problems = {{"n1", CheckCause::missing, "disk", "/a", notice::external_message("x")}}};
    expected = notice::update_vm_unready("db", "x");
  }
  SECTION("a disk that other nodes lack too") {
    status.vms = {{.name = "db"}};
    node.id = NodeId(7);
    status.vms[0].readiness = ReadinessReport{.problems = {{"n2",
                                                            CheckCause::missing,
                                                            "disk",
                                                            "/a",
                                                            notice::external_message("x"),
                                                            {{NodeId(5), NodeId(7)}}}}};
    expected = notice::update_vm_unready("db", "x");
  }
  SECTION("the watchdog, which is armed only after the drain") {
    node.watchdog.reset();
    node.state = NodeStatus::maintenance;
    CHECK(readiness_problems(json_of(status), "n1", known).empty());
    node.state = NodeStatus::online;
    expected = notice::update_watchdog_untrusted();
  }
  const Json now = json_of(status);
  CHECK(readiness_problems(now, "n1", known) == n1_unready(expected));
  CHECK(readiness_problems(now, "n1", known_faults(now, "n1")).empty());
}

}  // namespace
}  // namespace clusterd::ctl::update
