// The default fence of a node whose daemon is down, and the census on which it rests.
#include "clusterd/engine/cluster/fencing/census.h"

#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace census_test {

using namespace clusterd;

namespace {

const NodeId kAbsent(1);

// The daemon on n1, which holds the VM web, has just died.
struct Lab {
  test::ClusterBuilder cluster;

  Lab() {
    cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n1"});
    cluster.node_declaration("n1").fencing = {{"bmc"}};
    state().feature_level = kFeatureLevel;
    state().view.voters.erase(kAbsent);
    state().view.daemon_down.insert(kAbsent);
    node().daemon_down_since = state().time;
    node().daemon_died = true;
  }
  ClusterState& state() { return cluster.state(); }
  NodeState& node() { return cluster.node_state("n1"); }
  std::optional<Notice> send(Body body) {
    const Message message{state().position.epoch, Incarnation(2), state().time, std::move(body)};
    return apply(state(), {NodeId(2), message, Digest(1)}).rejection;
  }
  // Logs this census every five seconds, until the wait for the daemon has ended.
  void count(const Census& found) {
    for (Duration passed{0}; passed < kDaemonRestartWait; passed += Duration(5000)) {
      state().time = state().time + Duration(5000);
      REQUIRE_FALSE(send(ReportCensus{kAbsent, state().time, found}));
    }
  }
  std::optional<Notice> fence() {
    return send(OperatePower{PowerOpKind::fence, cluster.host("n1"), NodeId(2)});
  }
};

}  // namespace

TEST_CASE("census: a node is fenced if something waits and no guest works") {
  Lab lab;
  Census found;
  VmState& web = lab.cluster.vm_state("web");
  SECTION("its VM has no process") {}
  SECTION("its guest has powered off, and is to be restarted then") {
    found.powered_off = {lab.cluster.vm_id("web")};
    lab.cluster.declaration("web").policy.on_guest_shutdown = OnGuestShutdown::restart;
  }
  SECTION("its guest is paused at the end of a migration") {
    found = {1, {lab.cluster.vm_id("web")}};
    web.operation.emplace().kind = VmOpKind::migrate_finish;
    web.operation->executor = lab.cluster.host("n1");
  }
  SECTION("a site failover waits") {
    lab.cluster.command("web", DesiredState::unmanaged);
    PlanState& plan = lab.state().sites.plans["shop"];
    plan.receiving_node = lab.cluster.host("n1");
    plan.home = true;
    plan.vms[lab.cluster.vm_id("web")].disks = DiskRole::activating;
  }
  CHECK(lab.fence() == notice::fence_target_not_lost);
  lab.count(found);
  CHECK_FALSE(lab.fence());
}

TEST_CASE("census: a node is not fenced if a guest may work, or if nothing waits") {
  Lab lab;
  Census found;
  VmState& web = lab.cluster.vm_state("web");
  SECTION("a guest runs") {
    found.guests = 1;
  }
  SECTION("an operator has paused the guest") {
    found = {1, {lab.cluster.vm_id("web")}};
  }
  SECTION("the daemon has resumed a migrated guest") {
    found.guests = 1;
    web.operation.emplace().kind = VmOpKind::migrate_finish;
    web.operation->executor = lab.cluster.host("n1");
  }
  SECTION("the guest has powered off") {
    found.powered_off = {lab.cluster.vm_id("web")};
  }
  SECTION("the VM is unmanaged") {
    lab.cluster.command("web", DesiredState::unmanaged);
  }
  SECTION("the VM also has another holder") {
    web.holders[lab.cluster.host("n2")] = web.holders.begin()->second;
  }
  SECTION("the VM was in an external migration") {
    web.holders.begin()->second.migrating_out = true;
  }
  SECTION("the policy is alert") {
    lab.state().config.cluster.on_daemon_death = OnDaemonDeath::alert;
  }
  SECTION("the node is drained") {
    lab.node().maintenance = true;
  }
  lab.count(found);
  CHECK(lab.fence() == notice::fence_target_not_lost);
}

TEST_CASE("census: an upgrade, a stopped service and a mirror's only copy block the fence") {
  Lab lab;
  SECTION("the service was stopped") {
    lab.count({.stopped = true});
    CHECK(lab.fence() == notice::daemon_down_service_stopped);
  }
  SECTION("packages are being installed") {
    lab.count({.upgrading = true});
    CHECK(lab.fence() == notice::daemon_down_during_upgrade);
  }
  SECTION("the versions differ") {
    lab.count({});
    lab.node().facts.version = "next";
    CHECK(lab.fence() == notice::daemon_down_during_upgrade);
  }
  SECTION("the cluster is disarmed") {
    lab.count({});
    lab.state().disarm = Disarm{};
    CHECK(lab.fence() == notice::cluster_disarmed);
  }
  SECTION("the other node of a mirror has lost its disk") {
    lab.count({});
    Mirror& mirror = lab.state().mirrors["data"];
    mirror.vm = lab.cluster.vm_id("web");
    mirror.copies[kAbsent].state = mirror.copies[NodeId(2)].state = CopyState::current;
    MirrorDisk& disk = mirror.copies[NodeId(2)].observed.emplace().facts.disk;
    disk = MirrorDisk::diskless;
    CHECK(census_fence(lab.state(), kAbsent)->blocked_by == notice::daemon_down_has_only_copy);
    disk = MirrorDisk::up_to_date;
    CHECK_FALSE(census_fence(lab.state(), kAbsent)->blocked_by);
  }
}

TEST_CASE("census: an old one permits no fence") {
  Lab lab;
  const ClusterTime began = lab.state().time;
  CHECK(lab.send(ReportCensus{kAbsent, began + Duration(-1), {}}) ==
        notice::daemon_down_census_outdated);
  CHECK(lab.send(ReportCensus{kAbsent, began + Duration(1), {}}) ==
        notice::daemon_down_census_outdated);
  lab.count({});
  CHECK(lab.send(ReportCensus{kAbsent, began, {}}) == notice::daemon_down_census_outdated);
  lab.state().time = lab.state().time + kCensusLifetime + Duration(1);
  CHECK(lab.fence() == notice::daemon_down_census_outdated);
  REQUIRE_FALSE(lab.send(ReportCensus{kAbsent, lab.state().time, {}}));
  CHECK(lab.fence() == notice::fence_daemon_may_return);
}

TEST_CASE("census: a cluster with older daemons has none, and stores the former default") {
  Lab lab;
  ChangeConfiguration change;
  change.upsert.cluster.emplace();
  const auto stored = [&] {
    return with_supported_defaults(lab.state(), change).upsert.cluster->on_daemon_death;
  };
  CHECK(stored() == OnDaemonDeath::automatic);
  lab.state().feature_level = kCensusLevel - 1;
  CHECK(stored() == OnDaemonDeath::alert);
  change.upsert.cluster->on_daemon_death = OnDaemonDeath::fence;
  CHECK(stored() == OnDaemonDeath::fence);
  CHECK_FALSE(needs_census(lab.state(), kAbsent));
  CHECK(lab.send(ReportCensus{kAbsent, lab.state().time, {}}) == notice::feature_level_too_low);
}

}  // namespace census_test
