// When a node is fenced because its daemon is down.
#include "clusterd/engine/cluster/fencing/daemon_down.h"

#include "clusterd/engine/cluster/fencing/plan_fencing.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/watchdog.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace daemon_down_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

constexpr Duration kGrace{90000};

// The daemon on n1, which runs the VM web, has just died. `on_daemon_death` is `fence`.
struct Lab {
  ClusterBuilder cluster;

  Lab() {
    cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n1"});
    cluster.node_declaration("n1").fencing = {{"bmc"}};
    cluster.settings([](ClusterSettings& s) {
      s.on_daemon_death = OnDaemonDeath::fence;
      s.timers.rejoin_timeout = kGrace;
    });
    leave("n1");
  }
  ClusterState& state() { return cluster.state(); }
  void leave(const std::string& name) {
    const NodeId id = cluster.node_id(name);
    state().view.voters.erase(id);
    state().view.daemon_down.insert(id);
    cluster.node_state(name).daemon_down_since = state().time;
  }
  // Returns whether the coordinator would now propose to fence n1.
  bool plans() {
    for (const OperatePower& one : plan_power(state(), state().time).intents) {
      if (one.kind == PowerOpKind::fence && one.target == cluster.host("n1")) return true;
    }
    return false;
  }
  std::optional<Notice> rejection() {
    ClusterState copy = state();
    Message message;
    message.epoch = copy.position.epoch;
    message.incarnation = Incarnation(2);
    message.stamp = copy.time;
    message.body = OperatePower{PowerOpKind::fence, cluster.host("n1"), NodeId(2)};
    return apply(copy, {NodeId(2), message, Digest(1)}).rejection;
  }
  Notice blocker() {
    return daemon_down_fence(state(), NodeId(1), state().time).value().blocked_by.value();
  }
  // Makes n1 the receiving node of a plan with the VM web.
  PlanState& receive_plan() {
    cluster.node_state("n1").daemon_died = true;
    PlanState& plan = state().sites.plans["shop"];
    plan.receiving_node = cluster.host("n1");
    plan.vms[cluster.vm_id("web")].disks = DiskRole::replica;
    return plan;
  }
};

}  // namespace

TEST_CASE("daemon down: the node is fenced when the rejoin timeout has expired") {
  Lab lab;
  CHECK_FALSE(lab.plans());
  CHECK(lab.rejection() == notice::fence_daemon_may_return);
  CHECK(plan_power(lab.state(), lab.state().time).next <= lab.state().time + kGrace);
  CHECK(describe_daemon_down(lab.state(), NodeId(1), lab.state().time) ==
        notice::daemon_down_fence_due(notice::vms_run_unmonitored(), kGrace));
  lab.state().time = lab.state().time + kGrace;
  CHECK(lab.plans());
  CHECK_FALSE(lab.rejection());
}

TEST_CASE("daemon down: the node is not fenced unless that is configured and recovers a VM") {
  Lab lab;
  lab.state().time = lab.state().time + kGrace;
  SECTION("the policy is alert") {
    lab.cluster.settings([](ClusterSettings& s) { s.on_daemon_death = OnDaemonDeath::alert; });
  }
  SECTION("it has no VM") {
    lab.cluster.vm_state("web").holders.clear();
  }
  SECTION("its VM is unmanaged") {
    lab.cluster.command("web", DesiredState::unmanaged);
  }
  SECTION("it is drained") {
    lab.cluster.node_state("n1").maintenance = true;
  }
  SECTION("its daemon was stopped") {
    lab.cluster.node_state("n1").clean_shutdown.emplace();
  }
  CHECK_FALSE(daemon_down_fence(lab.state(), NodeId(1), lab.state().time));
  CHECK_FALSE(lab.plans());
  CHECK(lab.rejection() == notice::fence_target_not_lost);
}

TEST_CASE("daemon down: a blocked fence is neither planned nor accepted") {
  Lab lab;
  lab.state().time = lab.state().time + kGrace;
  SECTION("another daemon is also down") {
    lab.leave("n3");
    CHECK(lab.blocker() == notice::daemon_down_on_other_node("n3"));
  }
  SECTION("another node is lost") {
    lab.cluster.lose("n3");
    CHECK(lab.blocker() == notice::daemon_down_on_other_node("n3"));
  }
  SECTION("another node needs the vote") {
    lab.cluster.node_state("n2").facts.votes = {.votes = 1, .quorum = 3, .device_votes = 2};
    lab.cluster.node_state("n3").facts.votes = {.votes = 1, .quorum = 3, .device_votes = 0};
    CHECK(lab.blocker() == notice::daemon_down_needed_for_quorum("n3"));
  }
  SECTION("disarmed") {
    lab.state().disarm = Disarm{};
    CHECK(lab.blocker() == notice::cluster_disarmed);
  }
  SECTION("no fence device") {
    lab.cluster.node_declaration("n1").fencing.clear();
    CHECK(lab.blocker() == notice::daemon_down_no_fence_device);
  }
  SECTION("not declared") {
    lab.state().config.nodes.erase("n1");
    CHECK(lab.blocker() == notice::daemon_down_no_fence_device);
  }
  CHECK(describe_daemon_down(lab.state(), NodeId(1), lab.state().time) ==
        notice::daemon_down_fence_blocked(notice::vms_run_unmonitored(), lab.blocker()));
  CHECK_FALSE(lab.plans());
  CHECK(lab.rejection() == lab.blocker());
}

TEST_CASE("daemon down: a receiving node that may run a guest is not fenced as idle") {
  Lab lab;
  lab.cluster.settings([](ClusterSettings& s) { s.on_daemon_death = OnDaemonDeath::alert; });
  lab.cluster.vm_state("web").holders.clear();
  lab.cluster.run("web", "n2");
  lab.receive_plan();
  lab.state().time = lab.state().time + kReceivingDaemonWait;
  REQUIRE(lab.plans());
  VmState& web = lab.cluster.vm_state("web");
  SECTION("an external migration is in progress") {
    web.holders.begin()->second.migrating_out = true;
  }
  SECTION("an external migration has ended") {
    web.holders.clear();
    web.hold = Hold{HoldCause::migrated, NodeId(2), lab.state().time};
  }
  SECTION("it has not reported on a VM") {
    web.awaiting.insert(NodeId(1));
  }
  SECTION("its libvirt was unusable") {
    lab.cluster.node_state("n1").facts.problem = "timeout";
  }
  SECTION("it may have booted again") {
    lab.cluster.node_state("n1").daemon_died = false;
  }
  CHECK_FALSE(daemon_down_fence(lab.state(), NodeId(1), lab.state().time));
}

TEST_CASE("daemon down: the guests of a receiving node end early only for a waiting failover") {
  Lab lab;
  PlanState& plan = lab.receive_plan();
  plan.home = true;
  DiskRole& disks = plan.vms.begin()->second.disks;
  disks = DiskRole::live;
  lab.state().time = lab.state().time + kReceivingDaemonWait;
  CHECK_FALSE(lab.plans());
  disks = DiskRole::activating;
  CHECK(lab.plans());
}

}  // namespace daemon_down_test
