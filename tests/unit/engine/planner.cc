// What the planners send, what they hold back, and what they tell of it.
#include <catch2/catch.hpp>

#include "clusterd/engine/planner.h"
#include "tests/support/logged_cluster.h"

using namespace clusterd;
using namespace clusterd::test;

namespace {

std::size_t planned(LoggedCluster& lab, PowerOpKind kind) {
  std::size_t count = 0;
  for (const OperatePower& intent : plan_power(lab.state(), lab.now()).intents) {
    if (intent.kind == kind && intent.target.node == n1) ++count;
  }
  return count;
}

std::vector<Body> vm_intents(LoggedCluster& lab) {
  return plan_vms(lab.state(), lab.now()).intents;
}

void daemon_stays_away(LoggedCluster& lab) {
  lab.state().config.cluster.on_daemon_death = OnDaemonDeath::fence;
  lab.in_ring_without_daemon(n1);
  lab.wait(lab.state().config.cluster.timers.leave_grace);
}

}  // namespace

TEST_CASE("planner: a host gets one fence, and none while no other one has a quorum") {
  LoggedCluster lab;
  SECTION("it is lost") { lab.leaves_ring(n1); }
  SECTION("an operator wants it") { lab.must(lab.forced(NodeOrderKind::fence, "n1")); }
  SECTION("its daemon stays away") { daemon_stays_away(lab); }
  SECTION("both") {
    daemon_stays_away(lab);
    lab.must(lab.forced(NodeOrderKind::fence, "n1"));
  }
  CHECK(planned(lab, PowerOpKind::fence) == 1);
  for (const char* name : {"n2", "n3"}) lab.node_state(name).facts.no_quorum = true;
  CHECK(planned(lab, PowerOpKind::fence) == 0);
}

TEST_CASE("planner: a host whose daemon is in the group is not switched on") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(FoundOff{lab.host("n1"), {"bmc-n1"}});
  CHECK(planned(lab, PowerOpKind::power_on) == 1);
  lab.joins(n1, {}, {});
  CHECK(planned(lab, PowerOpKind::power_on) == 0);
}

TEST_CASE("planner: it tells what the fence of a lost host waits for") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  const auto why = [&] { return fence_wait(lab.state(), n1, lab.now()); };
  SECTION("its daemon") {
    lab.in_ring_without_daemon(n1);
    CHECK(why().starts_with("it is back in the ring, its daemon is not: it is fenced in"));
  }
  SECTION("its boot, unless it reads off") {
    lab.node_state("n1").loss->cold_start = true;
    CHECK(why().starts_with("it may be on its way back"));
    lab.must(lab.power(PowerOpKind::read_power, "n1"));
    lab.must(lab.bmc_says("n1", Power::off));
    CHECK(why() == "fencing attempt 1 follows");
  }
  SECTION("its watchdog alone, if it is not declared") {
    lab.state().config.nodes.erase("n1");
    lab.node_state("n1").watchdog = {lab.host("n1").boot, true, Duration(5000), Duration(5000), 3};
    CHECK_THAT(why(), Catch::StartsWith("its watchdog resets it"));
  }
}

TEST_CASE("planner: the lesser of two nodes delays its fence only while it is alone") {
  ClusterBuilder pair;
  pair.node("n1").node("n2").vm("web", {.on = "n2"});
  CHECK(fence_delay(pair.state(), n2) == Duration(0));
  CHECK(fence_delay(pair.lose("n2").state(), n2) > Duration(0));
}

TEST_CASE("planner: a shutdown overtakes a restart that was ordered") {
  LoggedCluster lab;
  lab.must(OrderVm{lab.web, VmOrderKind::restart});
  lab.must(OrderCluster{ClusterOrderKind::shutdown});
  CHECK(std::get<StopVm>(vm_intents(lab).at(0)).cause == Cause::desired);
}

TEST_CASE("planner: a VM that could not be stopped to make room is asked again after its pause") {
  LoggedCluster lab;
  lab.declaration("web").policy.preemptible = true;
  lab.vm("big", {.memory = gib(62), .placement = {.allow = {"n1"}}});
  lab.vm_state("big").next_cause = Cause::host_lost;
  lab.vm_state("web").next_stop = lab.now() + Duration(1000);
  CHECK(vm_intents(lab).empty());
  lab.wait(Duration(1000));
  CHECK(std::get<StopVm>(vm_intents(lab).at(0)).cause == Cause::preempted);
}

TEST_CASE("planner: a VM waits for its host that has booted again, not for a condemned boot") {
  LoggedCluster lab;
  const MachineId machine = lab.node_state("n1").machine;
  lab.joins(n1, another_boot(), machine);
  CHECK(vm_intents(lab).empty());
  lab.dies("n1");
  lab.joins(n1, another_boot(), machine);
  CHECK(std::get<StartVm>(vm_intents(lab).at(0)).on.node != n1);
}
