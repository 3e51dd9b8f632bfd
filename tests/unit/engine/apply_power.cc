// Fences, readings and power-on: what apply lets begin, and what their ends prove (R16-R19).
#include <catch2/catch.hpp>

#include "tests/support/logged_cluster.h"

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("power: the devices of a replaced machine are neither used nor believed") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.another_machine_joins(n1);
  lab.leaves_ring(n1);
  const std::string why = "another machine has its place";
  CHECK(lab.say(lab.power(PowerOpKind::fence, "n1")).refusal == why);
  CHECK(lab.say(FoundOff{lab.host("n1"), {"bmc-n1"}}).refusal == why);
  CHECK(lab.say(lab.forced(NodeOrderKind::fence, "n1")).refusal.starts_with("another machine"));
  lab.must(lab.forced(NodeOrderKind::confirm_dead, "n1"));
  CHECK_FALSE(is_replaced(lab.state(), n1));
}

TEST_CASE("power: what is said of another boot does not touch the one that is lost") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  const Host other{n1, another_boot()};
  CHECK(lab.say(OperatePower{PowerOpKind::fence, other, n2}).refusal == "the target is not lost");
  CHECK(lab.say(FoundOff{other, {"bmc-n1"}}).refusal == "the target is not lost");
  CHECK(lab.say(OrderNode{other, NodeOrderKind::cancel_fence}).refusal == "n1 is not lost");
}

TEST_CASE("power: an early off counts only from all devices of a declared level") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  CHECK(lab.say(FoundOff{lab.host("n1"), {}}).refusal == "no device says so");
  SECTION("it has a second feed") { lab.node_declaration("n1").fencing = {{"bmc-n1", "pdu"}}; }
  SECTION("it is not declared") { lab.state().config.nodes.erase("n1"); }
  CHECK(lab.say(FoundOff{lab.host("n1"), {"bmc-n1"}}).refusal ==
        "these are not the devices of one of its levels");
}

TEST_CASE("power: a fence that was planned before it was called off does not begin") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(lab.forced(NodeOrderKind::cancel_fence, "n1"));
  CHECK(lab.say(lab.power(PowerOpKind::fence, "n1")).refusal == "an operator called its fence off");
}

TEST_CASE("power: calling a fence off lets a reading go on") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::read_power, "n1"));
  lab.must(lab.forced(NodeOrderKind::cancel_fence, "n1"));
  lab.must(lab.bmc_says("n1", Power::on));
  CHECK(lab.node_state("n1").loss->last_reading == Power::on);
}

TEST_CASE("power: a fence ends without a proof") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  PowerClosed end = lab.bmc_says("n1", Power::off);
  Outcome of_bmc = Outcome::done;
  SECTION("one device of the level has said nothing") { end.level.push_back("pdu"); }
  SECTION("another host may be off in its place") { lab.node_state("n1").loss->mistakable = true; }
  SECTION("its agent could not be run") {
    end.readings["bmc-n1"] = Power::unknown;
    of_bmc = end.outcome = Outcome::failed_without_effect;
  }
  lab.must(end);
  CHECK(holds_vms(lab.state(), lab.host("n1")));
  CHECK(lab.events(EventKind::fence_failed).at(0).devices.at("bmc-n1") == of_bmc);
}

TEST_CASE("power: who is off without a proof is switched on, unless that is not ours to do") {
  LoggedCluster lab;
  lab.node_state("n1").calibration.clear();
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  bool boots = false;
  SECTION("nothing speaks against it") { boots = true; }
  SECTION("it is drained") { lab.must(lab.forced(NodeOrderKind::drain, "n1")); }
  SECTION("it is not declared") { lab.state().config.nodes.erase("n1"); }
  lab.must(lab.bmc_says("n1", Power::off));
  CHECK(lab.node_state("n1").power_on_due.has_value() == boots);
}

TEST_CASE("power: a daemon that has not said who it is does not succeed a fenced host") {
  LoggedCluster lab;
  const Host old = lab.host("n1");
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  lab.joins(n1, {}, {});
  lab.must(lab.bmc_says("n1", Power::off));
  CHECK(lab.host("n1") == old);
}

TEST_CASE("power: an order to fence a living host needs its present boot, and a device") {
  LoggedCluster lab;
  lab.in_ring_without_daemon(n1);
  CHECK(lab.say(OrderNode{{n1, another_boot()}, NodeOrderKind::fence, true}).refusal ==
        "n1 has another boot now: look again");
  SECTION("none is declared") { lab.node_declaration("n1").fencing.clear(); }
  SECTION("the host is not declared") { lab.state().config.nodes.erase("n1"); }
  CHECK(lab.say(lab.forced(NodeOrderKind::fence, "n1")).refusal == "n1 has no fence device");
}

TEST_CASE("power: an order to fence a living host is over") {
  LoggedCluster lab;
  lab.must(lab.forced(NodeOrderKind::fence, "n1"));
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  SECTION("when it is called off") {
    lab.must(lab.forced(NodeOrderKind::cancel_fence, "n1"));
    CHECK(lab.node_state("n1").settle_until > lab.now());
  }
  SECTION("when the host stays on") {
    PowerClosed end = lab.bmc_says("n1", Power::on);
    end.detail = GENERATE("", "wrong password");
    lab.must(end);
    CHECK_THAT(lab.events(EventKind::fence_failed).at(0).text,
               Catch::Contains(end.detail.empty() ? "did not confirm" : end.detail));
  }
  CHECK(lab.say(lab.power(PowerOpKind::fence, "n1")).refusal == "the target is a member");
}

TEST_CASE("power: who has left in peace before an ordered fence began is given his time") {
  LoggedCluster lab;
  lab.must(lab.forced(NodeOrderKind::fence, "n1"));
  lab.must(Leave{lab.host("n1").boot}, n1);
  lab.leaves_ring(n1);
  CHECK(lab.say(lab.power(PowerOpKind::fence, "n1")).refusal == "the target is gone already");
}

TEST_CASE("power: off proves nothing of a host in the ring, and its daemon gets its time anew") {
  LoggedCluster lab;
  lab.state().config.cluster.on_daemon_death = OnDaemonDeath::fence;
  lab.in_ring_without_daemon(n1);
  lab.wait(lab.state().config.cluster.timers.leave_grace);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  lab.must(lab.bmc_says("n1", Power::off));
  CHECK(holds_vms(lab.state(), lab.host("n1")));
  CHECK(lab.say(lab.power(PowerOpKind::fence, "n1")).refusal == "its daemon may still come back");
}

TEST_CASE("power: the death of an undeclared host is confirmed without force") {
  LoggedCluster lab;
  lab.state().config.nodes.erase("n1");
  lab.leaves_ring(n1);
  lab.must(OrderNode{lab.host("n1"), NodeOrderKind::confirm_dead});
  CHECK(is_dead(lab.state(), lab.host("n1")));
}

TEST_CASE("power: a host is being switched on again") {
  LoggedCluster lab;
  NodeState& node = lab.node_state("n1");
  lab.leaves_ring(n1);
  lab.must(FoundOff{lab.host("n1"), {"bmc-n1"}});
  lab.must(lab.power(PowerOpKind::power_on, "n1"));
  SECTION("on is enough if it has lost its devices or its declaration meanwhile") {
    lab.node_declaration("n1").fencing.clear();
    if (GENERATE(false, true)) lab.state().config.nodes.erase("n1");
    lab.must(lab.bmc_says("n1", Power::on));
    CHECK_FALSE(node.power_on_due);
  }
  SECTION("it is given up, loudly, if only a later level ever says on") {
    lab.node_declaration("n1").fencing = {{"first"}, {"bmc-n1"}};
    node.power_on_attempts = 4;
    lab.must(lab.bmc_says("n1", Power::on));
    CHECK(lab.events(EventKind::alarm).at(0).text ==
          "n1 could not be switched on again: only bmc-n1 says on");
  }
  SECTION("the answer is still taken when it has booted twice since") {
    lab.joins(n1, another_boot(), node.machine);
    lab.joins(n1, {numbered_uuid(8, 3)}, node.machine);
    CHECK(node.dead.contains(another_boot()));
    lab.must(lab.bmc_says("n1", Power::on));
  }
}

TEST_CASE("power: fencing.per_hour counts fences under way, no readings and no other deaths") {
  LoggedCluster lab;
  lab.node("n4").node("n5").state().config.cluster.fences_per_hour = 1;
  lab.dies("n4");
  lab.must(lab.power(PowerOpKind::read_power, "n3"));
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  CHECK(fence_brake(lab.state(), lab.now()).starts_with("fencing.per_hour"));
}

TEST_CASE("power: who was taken out of corosync.conf counts neither as lost nor as a vote") {
  LoggedCluster lab;
  lab.node("n4").lose("n4").state().view.votes.erase(n4);
  CHECK(drain_brake(lab.state(), {n1}) == "");
  lab.leaves_ring(n1);
  CHECK(fence_brake(lab.state(), lab.now()) == "");
}
