// Hosts without their daemon: who is fenced for it.
#include "clusterd/engine/unmanaged.h"

#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/planner.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

constexpr Duration kGrace{90000};

// The daemon of n1 has just gone, web runs there; `fence` is declared.
struct Lab {
  ClusterBuilder cluster;

  Lab() {
    cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n1"});
    cluster.node_declaration("n1").fencing = {{"bmc"}};
    cluster.settings([](ClusterSettings& s) {
      s.on_daemon_death = OnDaemonDeath::fence;
      s.timers.leave_grace = kGrace;
    });
    leave("n1");
  }
  ClusterState& state() { return cluster.state(); }
  void leave(const std::string& name) {
    const NodeId id = cluster.node_id(name);
    state().view.members.erase(id);
    state().view.ring_only.insert(id);
    cluster.node_state(name).unmanaged_since = state().time;
  }
  // What the coordinator sends now for n1, and what apply says to it.
  bool plans() {
    for (const OperatePower& one : plan_power(state(), state().time).intents) {
      if (one.kind == PowerOpKind::fence && one.target == cluster.host("n1")) return true;
    }
    return false;
  }
  std::string refusal() {
    ClusterState copy = state();
    Message message;
    message.epoch = copy.position.epoch;
    message.incarnation = Incarnation(2);
    message.stamp = copy.time;
    message.body = OperatePower{PowerOpKind::fence, cluster.host("n1"), NodeId(3)};
    return apply(copy, {NodeId(2), message, Digest(1)}).refusal;
  }
  std::string hindered() {
    const auto fence = fence_of_unmanaged(state(), NodeId(1), state().time);
    REQUIRE(fence);
    return fence->hindered;
  }
};

}  // namespace

TEST_CASE("unmanaged: a host is fenced when its daemon has stayed away for too long") {
  Lab lab;
  CHECK_FALSE(lab.plans());
  CHECK(lab.refusal() == "its daemon may still come back");
  CHECK(plan_power(lab.state(), lab.state().time).next <= lab.state().time + kGrace);
  CHECK(unmanaged_text(lab.state(), NodeId(1), lab.state().time) ==
        "its VMs run on unwatched; it is fenced in 90 s unless the daemon is back "
        "(on_daemon_death)");
  lab.state().time = lab.state().time + kGrace;
  CHECK(lab.plans());
  CHECK(lab.refusal().empty());
}

TEST_CASE("unmanaged: without the policy, or a VM that it would help, nobody is fenced") {
  Lab lab;
  lab.state().time = lab.state().time + kGrace;
  SECTION("alarm") {
    lab.cluster.settings([](ClusterSettings& s) { s.on_daemon_death = OnDaemonDeath::alarm; });
  }
  SECTION("no VM is there") {
    lab.cluster.vm_state("web").holders.clear();
  }
  SECTION("its VM is disabled") {
    lab.cluster.order("web", DesiredState::ignored);
  }
  SECTION("it is drained") {
    lab.cluster.node_state("n1").maintenance = true;
  }
  SECTION("its daemon was stopped") {
    lab.cluster.node_state("n1").departure.emplace();
  }
  CHECK_FALSE(fence_of_unmanaged(lab.state(), NodeId(1), lab.state().time));
  CHECK_FALSE(lab.plans());
  CHECK(lab.refusal() == "the target is not lost");
}

TEST_CASE("unmanaged: what is no trouble of this one host costs no host") {
  Lab lab;
  lab.state().time = lab.state().time + kGrace;
  SECTION("another daemon is gone, too") {
    lab.leave("n3");
    CHECK(lab.hindered() == "n3 is not there with its daemon either");
  }
  SECTION("another host is lost") {
    lab.cluster.lose("n3");
    CHECK(lab.hindered() == "n3 is not there with its daemon either");
  }
  SECTION("disarmed") {
    lab.state().armed = false;
    CHECK_FALSE(lab.hindered().empty());
  }
  SECTION("no fence device") {
    lab.cluster.node_declaration("n1").fencing.clear();
    CHECK(lab.hindered() == "it has no fence device");
  }
  SECTION("not declared") {
    lab.state().config.nodes.erase("n1");
    CHECK(lab.hindered() == "it has no fence device");
  }
  CHECK(unmanaged_text(lab.state(), NodeId(1), lab.state().time)
            .ends_with("it is not fenced for that: " + lab.hindered()));
  CHECK_FALSE(lab.plans());
  CHECK_FALSE(lab.refusal().empty());
}
