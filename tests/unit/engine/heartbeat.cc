// What the cluster makes of heartbeats on shared storage (R26): a second opinion about who lives,
// and hosts that get no VM that needs what they have lost.
#include "clusterd/engine/heartbeat.h"

#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/placement.h"
#include "clusterd/engine/report.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::NodeOptions;

namespace {

const NodeOptions kSan{.provides = {"san"}};

// Three nodes that share "san", where web1 has its disk, and n4, which does not reach it.
struct Bench {
  ClusterBuilder cluster;

  Bench() {
    cluster.node("n1", kSan).node("n2", kSan).node("n3", kSan).node("n4");
    cluster.vm("web1", {.on = "n3", .needs = {"san"}});
    cluster.settings([](ClusterSettings& s) { s.storage_heartbeats = {{"san", "/dev/san"}}; });
  }

  ClusterState& state() { return cluster.state(); }

  std::string say(const std::string& who, Body body) {
    const NodeId id = cluster.node_id(who);
    Message message;
    message.epoch = state().position.epoch;
    message.incarnation = Incarnation(id.value);
    message.stamp = state().time;
    message.body = std::move(body);
    return apply(state(), {id, message, Digest(1)}).refusal;
  }
  std::string see(const std::string& who, const std::string& whom, Presence presence) {
    StorageWord word;
    word.alive[cluster.node_id(whom)] = {cluster.host(whom).boot, presence};
    return say(who, TellStorage{{{"san", word}}});
  }
  std::string confirm_dead(const std::string& who, bool force = false) {
    return say("n1", OrderNode{cluster.host(who), NodeOrderKind::confirm_dead, force});
  }
  [[nodiscard]] std::string last_event() { return state().history.rbegin()->second.text; }
};

StatusReport status(const ClusterState& state) {
  return report_status(state, LocalView{}, state.time);
}

}  // namespace

TEST_CASE(
    "heartbeat: a host writes where it provides the storage, and looks for who does so, too") {
  Bench bench;
  bench.cluster.lose("n2").prove_dead("n3");
  const KeepHeartbeat order = heartbeat_order(bench.state(), bench.cluster.host("n1"));
  REQUIRE(order.storages.size() == 1);
  const WatchedStorage& san = order.storages.at("san");
  CHECK(san.path == "/dev/san");
  REQUIRE(san.others.size() == 2);
  CHECK(san.others.at(NodeId(2)).presence == Presence::absent);
  CHECK(san.others.at(NodeId(3)).presence == Presence::dead);
  CHECK(heartbeat_order(bench.state(), bench.cluster.host("n4")).storages.empty());
}

TEST_CASE("heartbeat: a lost host that writes is cut off, and is not confirmed dead") {
  Bench bench;
  bench.cluster.lose("n3");
  bench.state().time = bench.state().time + Duration(60000);
  REQUIRE(bench.see("n2", "n3", Presence::absent).empty());
  CHECK(bench.last_event() == "n3 is cut off, not dead: n2 sees its heartbeat on san");
  const StatusReport told = status(bench.state());
  CHECK(told.nodes.at(2).reason.starts_with("cut off, not dead: n2 sees its heartbeat on san; "));
  CHECK(told.vms.at(0).reason.find("cut off, not dead") != std::string::npos);
  const std::string no = bench.confirm_dead("n3");
  CHECK(no.starts_with("n3 is not in the ring, and alive: n2 sees its heartbeat on san"));
  SECTION("by force it is") {
    CHECK(bench.confirm_dead("n3", true).empty());
  }
  SECTION("once the heartbeat stands still it is") {
    REQUIRE(bench.say("n2", TellStorage{{{"san", {}}}}).empty());
    CHECK(bench.confirm_dead("n3").empty());
  }
  SECTION("the word of a witness that is gone itself does not count") {
    bench.cluster.lose("n2");
    CHECK(bench.confirm_dead("n3").empty());
  }
  SECTION("a second witness is no second event") {
    const std::uint64_t before = bench.state().next_event;
    REQUIRE(bench.see("n1", "n3", Presence::absent).empty());
    CHECK(bench.state().next_event == before);
  }
}

TEST_CASE("heartbeat: a host that was lost a moment ago is looked for before anybody confirms") {
  Bench bench;
  bench.cluster.lose("n3");
  bench.say("n1", TellStorage{{{"san", {}}}});
  CHECK(bench.confirm_dead("n3").starts_with("whether n3 still writes heartbeats"));
  SECTION("not for long") {
    bench.state().time = bench.state().time + Duration(10000);
    CHECK(bench.confirm_dead("n3").empty());
  }
  SECTION("and only if somebody can see it") {
    bench.say("n1", TellStorage{{{"san", {true, "input/output error"}}}});
    CHECK(bench.confirm_dead("n3").empty());
  }
}

TEST_CASE("heartbeat: who was proven dead and writes is the gravest alarm") {
  Bench bench;
  bench.cluster.lose("n3");
  REQUIRE(bench.see("n2", "n3", Presence::absent).empty());
  bench.cluster.prove_dead("n3");
  CHECK(sign_of_life(bench.state(), NodeId(3)).empty());  // that was before the proof
  REQUIRE(bench.see("n2", "n3", Presence::dead).empty());
  CHECK(bench.last_event().starts_with("false death proof: n3 was proven dead and lives"));
  CHECK(status(bench.state())
            .alarms.at(0)
            .starts_with("node n3 is condemned: it was proven dead and lives"));
}

TEST_CASE(
    "heartbeat: a host that has lost its storage gets no VM that requires it, and kills nobody") {
  Bench bench;
  bench.cluster.lose("n3").prove_dead("n3");
  REQUIRE(bench.say("n1", TellStorage{{{"san", {true, "input/output error"}}}}).empty());
  CHECK(bench.last_event() ==
        "n1 has lost san: input/output error; its VMs stay, and it gets none that requires san");
  const VmId web = bench.cluster.vm_id("web1");
  const auto no = refuses(bench.state(), web, NodeId(1), bench.state().time);
  REQUIRE(no);
  CHECK(sentence(*no) == "requires: has lost san: input/output error");
  CHECK_FALSE(refuses(bench.state(), web, NodeId(2), bench.state().time));
  const StatusReport told = status(bench.state());
  REQUIRE(told.nodes.at(0).storages.size() == 1);
  CHECK(told.nodes.at(0).storages.at(0).lost);
  CHECK(told.nodes.at(0).state == "online");
  CHECK(told.nodes.at(3).storages.empty());
  REQUIRE(bench.say("n1", TellStorage{{{"san", {}}}}).empty());
  CHECK(bench.last_event() == "n1 can use san again");
  CHECK_FALSE(refuses(bench.state(), web, NodeId(1), bench.state().time));
}

TEST_CASE("heartbeat: storage that nobody can use is no reason against one host") {
  Bench bench;
  bench.cluster.lose("n3").prove_dead("n3");
  const VmId web = bench.cluster.vm_id("web1");
  const auto lost = TellStorage{{{"san", {true, "no such file or directory"}}}};
  REQUIRE(bench.say("n1", lost).empty());
  CHECK(refuses(bench.state(), web, NodeId(1), bench.state().time));
  REQUIRE(bench.say("n2", lost).empty());
  CHECK_FALSE(refuses(bench.state(), web, NodeId(1), bench.state().time));
}

TEST_CASE("heartbeat: trouble with heartbeats alone keeps no VM away") {
  Bench bench;
  REQUIRE(
      bench.say("n1", TellStorage{{{"san", {false, "it belongs to another cluster"}}}}).empty());
  CHECK(bench.last_event() == "n1 writes no heartbeats on san: it belongs to another cluster");
  CHECK_FALSE(refuses(bench.state(), bench.cluster.vm_id("web1"), NodeId(1), bench.state().time));
}

TEST_CASE("heartbeat: only a synced daemon's word counts") {
  Bench bench;
  bench.state().view.members.at(NodeId(2)).phase = MemberPhase::joining;
  CHECK(bench.see("n2", "n3", Presence::in_ring) == "only a synced member may say this");
  CHECK(bench.state().nodes.at(NodeId(2)).storages.empty());
}

TEST_CASE("heartbeat: a lost host is looked for where it writes, by members that are synced") {
  Bench bench;
  REQUIRE(bench.say("n1", TellStorage{{{"san", {}}}}).empty());
  const NodeId lost = bench.cluster.lose("n3").node_id("n3");
  REQUIRE(is_looked_for(bench.state(), lost));
  SECTION("it does not reach the storage") { bench.cluster.node_declaration("n3").provides = {}; }
  SECTION("it is not declared") { bench.state().config.nodes.erase("n3"); }
  SECTION("who looks is set aside") {
    bench.state().view.members.begin()->second.phase = MemberPhase::demoted;
  }
  CHECK_FALSE(is_looked_for(bench.state(), lost));
}
