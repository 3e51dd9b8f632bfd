// How storage heartbeats affect the confirmation of a death and the placement of VMs (R26).
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/storage.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace heartbeats_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::NodeOptions;

namespace {

const NodeOptions kSan{.provides = {"san"}};

// n1 to n3 provide the storage "san", which web1 requires. n4 does not provide it.
struct Bench {
  ClusterBuilder cluster;

  Bench() {
    cluster.node("n1", kSan).node("n2", kSan).node("n3", kSan).node("n4");
    cluster.vm("web1", {.on = "n3", .needs = {"san"}});
    cluster.settings([](ClusterSettings& s) { s.storage_heartbeats = {{"san", "/dev/san"}}; });
  }

  ClusterState& state() { return cluster.state(); }

  std::optional<Notice> submit(const std::string& sender, Body body) {
    const NodeId id = cluster.node_id(sender);
    Message message;
    message.epoch = state().position.epoch;
    message.incarnation = Incarnation(id.value);
    message.stamp = state().time;
    message.body = std::move(body);
    return apply(state(), {id, message, Digest(1)}).rejection;
  }
  std::optional<Notice> see(const std::string& observer, const std::string& peer,
                            Presence presence) {
    StorageStatus san;
    san.alive[cluster.node_id(peer)] = {cluster.host(peer).boot, presence};
    return submit(observer, ReportStorage{{{"san", san}}});
  }
  std::optional<Notice> confirm_dead(const std::string& node, bool force = false) {
    return submit("n1", NodeCommandEntry{cluster.host(node), NodeCommandKind::confirm_dead, force});
  }
  [[nodiscard]] Notice last_event() { return state().history.rbegin()->second.notice; }
};

StatusReport status(const ClusterState& state) {
  return report_status(state, LocalView{}, state.time);
}

}  // namespace

TEST_CASE("heartbeat: a node writes on the storages it provides, and watches their other nodes") {
  Bench bench;
  bench.cluster.lose("n2").record_death("n3");
  const ConfigureHeartbeat request =
      heartbeat_configuration(bench.state(), bench.cluster.host("n1"));
  REQUIRE(request.storages.size() == 1);
  const WatchedStorage& san = request.storages.at("san");
  CHECK(san.path == "/dev/san");
  REQUIRE(san.others.size() == 2);
  CHECK(san.others.at(NodeId(2)).presence == Presence::absent);
  CHECK(san.others.at(NodeId(3)).presence == Presence::dead);
  CHECK(heartbeat_configuration(bench.state(), bench.cluster.host("n4")).storages.empty());
}

TEST_CASE("heartbeat: most satellites watch another one only if that is needed") {
  Bench bench;
  for (std::uint32_t id = 5; id <= 20; ++id) {
    bench.cluster.node("n" + std::to_string(id), kSan);
    bench.state().satellites.nodes[NodeId(id)];
  }
  const auto watches = [&](const std::string& node, std::uint32_t other) {
    const auto request = heartbeat_configuration(bench.state(), bench.cluster.host(node));
    return request.storages.at("san").others.contains(NodeId(other));
  };
  CHECK(watches("n1", 20));
  CHECK(watches("n5", 20));
  CHECK(watches("n19", 1));
  CHECK_FALSE(watches("n19", 20));
  SECTION("it has lost the storage") {
    bench.cluster.node_state("n20").storages["san"].lost = true;
  }
  SECTION("too few other satellites can use the storage") {
    for (std::uint32_t id = 5; id < 15; ++id) {
      bench.cluster.node_state("n" + std::to_string(id)).storages["san"].problem = "denied";
    }
  }
  CHECK(watches("n19", 20));
}

TEST_CASE("heartbeat: confirm-dead is rejected for a lost node that still writes") {
  Bench bench;
  bench.cluster.lose("n3");
  bench.state().time = bench.state().time + Duration(60000);
  REQUIRE_FALSE(bench.see("n2", "n3", Presence::absent));
  const Notice seen = notice::heartbeat_seen("n2", "san");
  CHECK(bench.last_event() == notice::node_isolated_but_alive("n3", seen));
  const StatusReport report = status(bench.state());
  CHECK(report.nodes.at(2).reason ==
        notice::fence_wait_node_isolated(
            seen, notice::fence_wait_confirm_dead(notice::fence_needs_operator("n3"), "n3")));
  CHECK(report.vms.at(0).reason.value().contains(notice::fence_wait_node_isolated));
  CHECK(bench.confirm_dead("n3") == notice::confirm_dead_heartbeat_seen("n3", seen));
  SECTION("--force overrides the heartbeat") {
    CHECK_FALSE(bench.confirm_dead("n3", true));
  }
  SECTION("it is accepted once the heartbeat has stopped") {
    REQUIRE_FALSE(bench.submit("n2", ReportStorage{{{"san", {}}}}));
    CHECK_FALSE(bench.confirm_dead("n3"));
  }
  SECTION("the report of an observer that is lost itself does not count") {
    bench.cluster.lose("n2");
    CHECK_FALSE(bench.confirm_dead("n3"));
  }
  SECTION("a second observer adds no event") {
    const std::uint64_t before = bench.state().next_event;
    REQUIRE_FALSE(bench.see("n1", "n3", Presence::absent));
    CHECK(bench.state().next_event == before);
  }
}

TEST_CASE("heartbeat: confirm-dead waits for the heartbeat check of a node that was just lost") {
  Bench bench;
  bench.cluster.lose("n3");
  bench.submit("n1", ReportStorage{{{"san", {}}}});
  CHECK(bench.confirm_dead("n3") == notice::confirm_dead_heartbeat_pending);
  SECTION("only until the timeout") {
    bench.state().time = bench.state().time + Duration(10000);
    CHECK_FALSE(bench.confirm_dead("n3"));
  }
  SECTION("only if a member can read the storage") {
    bench.submit("n1", ReportStorage{{{"san", {true, "input/output error"}}}});
    CHECK_FALSE(bench.confirm_dead("n3"));
  }
}

TEST_CASE("heartbeat: a heartbeat from a node that was confirmed dead is the most severe alarm") {
  Bench bench;
  bench.cluster.lose("n3");
  REQUIRE_FALSE(bench.see("n2", "n3", Presence::absent));
  bench.cluster.record_death("n3");
  CHECK_FALSE(sign_of_life(bench.state(), NodeId(3)));  // the report predates the confirmation
  REQUIRE_FALSE(bench.see("n2", "n3", Presence::dead));
  const Notice seen = notice::heartbeat_seen("n2", "san");
  CHECK(bench.last_event() == notice::fenced_node_writes_heartbeat("n3", seen));
  CHECK(status(bench.state()).alarms.at(0) ==
        notice::alarm_node_fenced_but_alive("n3", notice::node_alive_after_fence(seen)));
}

TEST_CASE("heartbeat: a node that has lost a storage stays online but gets no VM that needs it") {
  Bench bench;
  bench.cluster.lose("n3").record_death("n3");
  REQUIRE_FALSE(bench.submit("n1", ReportStorage{{{"san", {true, "input/output error"}}}}));
  CHECK(bench.last_event() == notice::storage_lost("n1", "san", "input/output error"));
  const VmId web = bench.cluster.vm_id("web1");
  const auto no = check_constraints(bench.state(), web, NodeId(1), bench.state().time);
  REQUIRE(no);
  CHECK(describe(*no) == notice::excluded_storage_lost("san", "input/output error"));
  CHECK_FALSE(check_constraints(bench.state(), web, NodeId(2), bench.state().time));
  const StatusReport report = status(bench.state());
  REQUIRE(report.nodes.at(0).storages.size() == 1);
  CHECK(report.nodes.at(0).storages.at(0).lost);
  CHECK(report.nodes.at(0).state == NodeStatus::online);
  CHECK(report.nodes.at(3).storages.empty());
  REQUIRE_FALSE(bench.submit("n1", ReportStorage{{{"san", {}}}}));
  CHECK(bench.last_event() == notice::storage_restored("n1", "san"));
  CHECK_FALSE(check_constraints(bench.state(), web, NodeId(1), bench.state().time));
}

TEST_CASE("heartbeat: a storage that all nodes have lost excludes no node") {
  Bench bench;
  bench.cluster.lose("n3").record_death("n3");
  const VmId web = bench.cluster.vm_id("web1");
  const auto lost = ReportStorage{{{"san", {true, "no such file or directory"}}}};
  REQUIRE_FALSE(bench.submit("n1", lost));
  CHECK(check_constraints(bench.state(), web, NodeId(1), bench.state().time));
  REQUIRE_FALSE(bench.submit("n2", lost));
  CHECK_FALSE(check_constraints(bench.state(), web, NodeId(1), bench.state().time));
}

TEST_CASE("heartbeat: a problem that affects only heartbeats excludes no node") {
  Bench bench;
  REQUIRE_FALSE(
      bench.submit("n1", ReportStorage{{{"san", {false, "it belongs to another cluster"}}}}));
  CHECK(bench.last_event() ==
        notice::heartbeat_write_failed("n1", "san", "it belongs to another cluster"));
  CHECK_FALSE(
      check_constraints(bench.state(), bench.cluster.vm_id("web1"), NodeId(1), bench.state().time));
}

TEST_CASE("heartbeat: a report from a member that is not synced is rejected") {
  Bench bench;
  bench.state().view.voters.at(NodeId(2)).phase = MemberPhase::joining;
  CHECK(bench.see("n2", "n3", Presence::in_ring) == notice::sender_not_synced);
  CHECK(bench.state().nodes.at(NodeId(2)).storages.empty());
}

TEST_CASE("heartbeat: a check is pending only if the node writes and a synced member reads") {
  Bench bench;
  REQUIRE_FALSE(bench.submit("n1", ReportStorage{{{"san", {}}}}));
  const NodeId lost = bench.cluster.lose("n3").node_id("n3");
  REQUIRE(is_heartbeat_check_pending(bench.state(), lost));
  SECTION("it does not provide the storage") {
    bench.cluster.node_declaration("n3").provides = {};
  }
  SECTION("it is not declared") {
    bench.state().config.nodes.erase("n3");
  }
  SECTION("the observer is demoted") {
    bench.state().view.voters.begin()->second.phase = MemberPhase::demoted;
  }
  CHECK_FALSE(is_heartbeat_check_pending(bench.state(), lost));
}

}  // namespace heartbeats_test
