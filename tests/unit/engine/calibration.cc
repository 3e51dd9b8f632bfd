// What fence devices say of living hosts: who asks, and what of it counts (R17).
#include <catch2/catch.hpp>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/calibration.h"
#include "clusterd/engine/planner.h"
#include "clusterd/engine/queries.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// Three hosts, each with a BMC that has said "on".
struct Lab {
  ClusterBuilder cluster;

  Lab() {
    cluster.node("n1").node("n2").node("n3");
    for (const char* name : {"n1", "n2", "n3"}) {
      const std::string device = std::string("bmc-") + name;
      state().config.fence_devices[device].agent = "fence_test";
      cluster.node_declaration(name).fencing = {{device}};
      cluster.node_state(name).calibration[device] = {cluster.node_state(name).boot, Power::on,
                                                      state().time, ""};
    }
  }
  ClusterState& state() { return cluster.state(); }
  // n1 leaves the ring: the others install the next view.
  void lose_n1() {
    Activate activate;
    activate.epoch = state().position.epoch.next();
    activate.members = state().view.members;
    activate.members.erase(NodeId(1));
    activate.votes = state().view.votes;
    activate.trusted = true;
    activate.ring = state().time;
    REQUIRE(say(NodeId(2), activate).empty());
  }
  // As the daemon of that node; gives the refusal.
  std::string say(NodeId from, Body body) {
    Message message;
    message.epoch = state().position.epoch;
    message.incarnation = state().view.members.at(from).incarnation;
    message.stamp = state().time;
    message.body = std::move(body);
    return apply(state(), {from, message, Digest(1)}).refusal;
  }
};

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};

}  // namespace

TEST_CASE("power-on: an outlet that says on gives the BMC its power, and that is asked again") {
  Lab lab;
  lab.cluster.node_declaration("n1").fencing = {{"bmc-n1"}, {"pdu"}};
  lab.cluster.prove_dead("n1");
  NodeState& node = lab.cluster.node_state("n1");
  node.power_on_due = node.boot;
  const auto says_on = [&](const std::string& device) {
    REQUIRE(lab.say(n2, OperatePower{PowerOpKind::power_on, {n1, node.boot}, n2}).empty());
    const PowerClosed on{node.power->id, n1, Outcome::done, {{device, Power::on}}, {device}, ""};
    REQUIRE(lab.say(n2, on).empty());
  };
  says_on("pdu");
  CHECK(node.power_on_due);
  CHECK(node.settle_until > lab.state().time);
  says_on("bmc-n1");
  CHECK_FALSE(node.power_on_due);
}

TEST_CASE("calibration: hosts whose devices are one box take turns") {
  Lab lab;
  for (const char* name : {"bmc-n1", "bmc-n2", "bmc-n3"}) {
    lab.state().config.fence_devices.at(name).options["ip"] = "192.0.2.9";
  }
  const ClusterTime due = lab.state().time + lab.state().config.cluster.timers.calibration_interval;
  for (const char* name : {"n1", "n3"}) {
    lab.cluster.node_state(name).asked_by[n2] = lab.state().time;
  }
  PowerPlan plan = plan_power(lab.state(), due);
  REQUIRE(plan.intents.size() == 1);
  CHECK(plan.intents[0].target.node == n2);  // it has waited longest

  REQUIRE(lab.say(n1, plan.intents[0]).empty());
  CHECK(plan_power(lab.state(), due).intents.empty());
  for (auto& [name, device] : lab.state().config.fence_devices) device.parallel_calls = 2;
  plan = plan_power(lab.state(), due);
  REQUIRE(plan.intents.size() == 1);
  CHECK(plan.intents[0].target.node == n1);

  lab.state().config.fence_devices.at("bmc-n3").options["ip"] = "192.0.2.10";
  plan = plan_power(lab.state(), due);
  CHECK(plan.intents.size() == 2);
  CHECK(plan.intents.back().target.node == n3);
}

TEST_CASE("calibration: a device that is declared anew has yet to say on") {
  Lab lab;
  const NodeState& node = lab.cluster.node_state("n1");
  ChangeConfiguration change;
  change.base = lab.state().config.version;
  FenceDevice& device = change.upsert.fence_devices["bmc-n1"];
  device = lab.state().config.fence_devices.at("bmc-n1");
  device.timeout = Duration(5000);
  REQUIRE(lab.say(n2, change).empty());
  CHECK(off_counts(node, "bmc-n1", node.boot));  // the same one, with more patience

  change.base = lab.state().config.version;
  device.options["ip"] = "192.0.2.15";
  REQUIRE(lab.say(n2, OperatePower{PowerOpKind::read_power, {n1, node.boot}, n3}).empty());
  const PowerClosed late{node.power->id, n1, Outcome::done, {{"bmc-n1", Power::on}}, {}, ""};
  REQUIRE(lab.say(n2, change).empty());
  CHECK_FALSE(lab.say(n3, late).empty());  // the old one has said that
  CHECK_FALSE(off_counts(node, "bmc-n1", node.boot));
  CHECK(off_counts(lab.cluster.node_state("n2"), "bmc-n2", lab.cluster.node_state("n2").boot));
}

namespace {

// What the planner has read next of n1 in an hour, who asks, and what it hears.
NodeId read_again(Lab& lab, Power heard) {
  lab.state().time = lab.state().time + lab.state().config.cluster.timers.calibration_interval;
  for (const OperatePower& intent : plan_power(lab.state(), lab.state().time).intents) {
    if (intent.target.node != n1) continue;
    REQUIRE(intent.kind == PowerOpKind::read_power);
    REQUIRE(lab.say(n1, intent).empty());
    const OpId op = lab.cluster.node_state("n1").power->id;
    const Outcome outcome = heard == Power::unknown ? Outcome::unknown : Outcome::done;
    const PowerClosed closed{op, n1, outcome, {{"bmc-n1", heard}}, {"bmc-n1"}, "no route"};
    REQUIRE(lab.say(intent.executor, closed).empty());
    return intent.executor;
  }
  FAIL("nothing is to be read");
  return {};
}

}  // namespace

TEST_CASE("calibration: members take turns at asking a device") {
  Lab lab;
  const NodeId first = read_again(lab, Power::on);
  const NodeId second = read_again(lab, Power::on);
  CHECK(FlatSet<NodeId>{first, second} == FlatSet<NodeId>{n2, n3});
  CHECK(read_again(lab, Power::on) == first);
}

TEST_CASE("calibration: a device that one node cannot reach works, and the others fence with it") {
  Lab lab;
  const Calibration& device = lab.cluster.node_state("n1").calibration.at("bmc-n1");
  const BootId boot = lab.cluster.node_state("n1").boot;
  const NodeId cut_off = read_again(lab, Power::unknown);
  CHECK(device.reading == Power::on);
  CHECK(device.unheard.contains(cut_off));
  CHECK(fence_executors(lab.state(), n1).back() == cut_off);

  SECTION("the other one gets an answer") {
    CHECK(read_again(lab, Power::on) != cut_off);
    CHECK(device.reading == Power::on);
    CHECK(device.unheard.contains(cut_off));
    CHECK(read_again(lab, Power::on) == cut_off);
    CHECK(device.unheard.empty());
  }
  SECTION("nobody gets one: it is the device, and what it had said still counts") {
    CHECK(read_again(lab, Power::unknown) != cut_off);
    CHECK(device.reading == Power::unknown);
    CHECK(off_counts(lab.cluster.node_state("n1"), "bmc-n1", boot));
    read_again(lab, Power::on);
    CHECK(device.reading == Power::on);
    CHECK(device.unheard.empty());
  }
}

TEST_CASE("calibration: a host that is lost does not wait for the end of a reading") {
  Lab lab;
  REQUIRE(lab.say(n2, OperatePower{PowerOpKind::read_power, lab.cluster.host("n1"), n3}).empty());
  lab.lose_n1();
  CHECK(lab.cluster.node_state("n1").loss);
  CHECK_FALSE(lab.cluster.node_state("n1").power);
}

TEST_CASE("early confirmation: the failover tells how long before the ring the proof was ready") {
  Lab lab;
  lab.cluster.vm("web", {.on = "n1"});
  lab.state().time = lab.state().time + Duration(1000);  // since the device said "on"
  lab.lose_n1();
  REQUIRE(lab.say(n2, FoundOff{lab.cluster.host("n1"), {"bmc-n1"}, Duration(800)}).empty());
  REQUIRE(lab.state().failovers.size() == 1);
  const FailoverRecord& record = lab.state().failovers.begin()->second;
  CHECK(record.fenced.at(n1) == lab.state().time);
  CHECK(record.ring - record.found_off.at(n1) == Duration(800));
}

TEST_CASE("calibration: who got no answer asks again when nobody else is left") {
  Lab lab;
  Calibration& bmc = lab.cluster.node_state("n1").calibration.at("bmc-n1");
  bmc.unheard[n2];
  bmc.missed = 1;
  lab.cluster.prove_dead("n3");
  const OperatePower first =
      plan_power(lab.state(), lab.state().time + Duration(300000)).intents.at(0);
  CHECK(first.target.node == n1);
  CHECK(first.executor == n2);
}

TEST_CASE("calibration: a host waits while one of its boxes is busy with a declared host") {
  Lab lab;
  for (const char* name : {"n1", "n2"}) {
    const std::string a = std::string("a-") + name;
    const std::string b = std::string("b-") + name;
    lab.state().config.fence_devices[a].options["ip"] = "pdu-a";
    lab.state().config.fence_devices[b].options["ip"] = "pdu-b";
    lab.state().config.fence_devices[b].parallel_calls = 2;
    lab.cluster.node_declaration(name).fencing = {{a, b}};
  }
  lab.cluster.prove_dead("n1").node_state("n1").power.emplace().kind = PowerOpKind::power_on;
  CHECK(plan_power(lab.state(), lab.state().time).intents.empty());
  lab.state().config.nodes.erase("n1");
  CHECK(plan_power(lab.state(), lab.state().time).intents.size() == 1);
}
