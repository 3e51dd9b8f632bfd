// Which member monitors a fence device, and which results make it trusted (R17).
#include "clusterd/engine/cluster/fencing/device_monitor.h"

#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/apply.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace device_monitor_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// Three nodes, each with a BMC that has reported "on".
struct Lab {
  ClusterBuilder cluster;

  Lab() {
    cluster.node("n1").node("n2").node("n3");
    for (const char* name : {"n1", "n2", "n3"}) {
      const std::string device = std::string("bmc-") + name;
      state().config.fence_devices[device].agent = "fence_test";
      cluster.node_declaration(name).fencing = {{device}};
      cluster.node_state(name).device_status[device] = {cluster.node_state(name).boot, Power::on,
                                                        state().time, ""};
    }
  }
  ClusterState& state() { return cluster.state(); }
  // Installs a view without n1.
  void lose_n1() {
    InstallView next;
    next.epoch = state().position.epoch.next();
    next.members = state().view.voters;
    next.members.erase(NodeId(1));
    next.votes = state().view.votes;
    next.trusted = true;
    next.ring = state().time;
    REQUIRE(accepts(NodeId(2), next));
  }
  // Applies an entry from the daemon of that node, and returns whether it was accepted.
  bool accepts(NodeId from, Body body) {
    Message message;
    message.epoch = state().position.epoch;
    message.incarnation = state().view.voters.at(from).incarnation;
    message.stamp = state().time;
    message.body = prepare_proposal(state(), std::move(body), state().time);
    return !apply(state(), {from, message, Digest(1)}).rejection;
  }
};

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};

}  // namespace

TEST_CASE("power-on: after a PDU has restored power, the BMC is used to start the host") {
  Lab lab;
  lab.cluster.node_declaration("n1").fencing = {{"bmc-n1"}, {"pdu"}};
  lab.cluster.record_death("n1");
  NodeState& node = lab.cluster.node_state("n1");
  node.power_on_due = node.boot;
  const auto reports_on = [&](const std::string& device) {
    REQUIRE(lab.accepts(n2, OperatePower{PowerOpKind::power_on, {n1, node.boot}, n2}));
    const PowerOperationResult on{node.power->id,        n1,       Outcome::done,
                                  {{device, Power::on}}, {device}, ""};
    REQUIRE(lab.accepts(n2, on));
  };
  reports_on("pdu");
  CHECK(node.power_on_due);
  CHECK(node.settle_until > lab.state().time);
  reports_on("bmc-n1");
  CHECK_FALSE(node.power_on_due);
}

TEST_CASE("device monitor: nodes that share an endpoint are queried in turn") {
  Lab lab;
  for (const char* name : {"bmc-n1", "bmc-n2", "bmc-n3"}) {
    lab.state().config.fence_devices.at(name).options["ip"] = "192.0.2.9";
  }
  const ClusterTime due =
      lab.state().time + lab.state().config.cluster.timers.fence_monitor_interval;
  for (const char* name : {"n1", "n3"}) {
    lab.cluster.node_state(name).devices_polled_at[n2] = lab.state().time;
  }
  PowerPlan plan = plan_power(lab.state(), due);
  REQUIRE(plan.intents.size() == 1);
  CHECK(plan.intents[0].target.node == n2);  // it has waited longest

  REQUIRE(lab.accepts(n1, plan.intents[0]));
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

TEST_CASE("device monitor: a reconfigured device must report on again") {
  Lab lab;
  const NodeState& node = lab.cluster.node_state("n1");
  ChangeConfiguration change;
  change.base = lab.state().config.version;
  FenceDevice& device = change.upsert.fence_devices["bmc-n1"];
  device = lab.state().config.fence_devices.at("bmc-n1");
  device.timeout = Duration(5000);
  REQUIRE(lab.accepts(n2, change));
  CHECK(is_off_trusted(node, "bmc-n1", node.boot));  // only its timeout has changed

  change.base = lab.state().config.version;
  device.options["ip"] = "192.0.2.15";
  REQUIRE(lab.accepts(n2, OperatePower{PowerOpKind::power_status, {n1, node.boot}, n3}));
  const PowerOperationResult late{node.power->id,          n1, Outcome::done,
                                  {{"bmc-n1", Power::on}}, {}, ""};
  REQUIRE(lab.accepts(n2, change));
  CHECK_FALSE(lab.accepts(n3, late));  // the result is from the old device
  CHECK_FALSE(is_off_trusted(node, "bmc-n1", node.boot));
  CHECK(is_off_trusted(lab.cluster.node_state("n2"), "bmc-n2", lab.cluster.node_state("n2").boot));
}

namespace {

// Waits one monitor interval and completes the planned query of n1. Returns its executor.
NodeId next_query(Lab& lab, Power status) {
  lab.state().time = lab.state().time + lab.state().config.cluster.timers.fence_monitor_interval;
  for (const OperatePower& intent : plan_power(lab.state(), lab.state().time).intents) {
    if (intent.target.node != n1) continue;
    REQUIRE(intent.kind == PowerOpKind::power_status);
    REQUIRE(lab.accepts(n1, intent));
    const OpId op = lab.cluster.node_state("n1").power->id;
    const Outcome outcome = status == Power::unknown ? Outcome::unknown : Outcome::done;
    const PowerOperationResult closed{op,         n1,        outcome, {{"bmc-n1", status}},
                                      {"bmc-n1"}, "no route"};
    REQUIRE(lab.accepts(intent.executor, closed));
    return intent.executor;
  }
  FAIL("no query was planned");
  return {};
}

}  // namespace

TEST_CASE("device monitor: members query a device in turn") {
  Lab lab;
  const NodeId first = next_query(lab, Power::on);
  const NodeId second = next_query(lab, Power::on);
  CHECK(FlatSet<NodeId>{first, second} == FlatSet<NodeId>{n2, n3});
  CHECK(next_query(lab, Power::on) == first);
}

TEST_CASE("device monitor: a device that one node cannot reach is still used by the others") {
  Lab lab;
  const DeviceStatus& device = lab.cluster.node_state("n1").device_status.at("bmc-n1");
  const BootId boot = lab.cluster.node_state("n1").boot;
  const NodeId cut_off = next_query(lab, Power::unknown);
  CHECK(device.power == Power::on);
  CHECK(device.unreachable_from.contains(cut_off));
  CHECK(fence_executors(lab.state(), n1).back() == cut_off);

  SECTION("the other node reaches it") {
    CHECK(next_query(lab, Power::on) != cut_off);
    CHECK(device.power == Power::on);
    CHECK(device.unreachable_from.contains(cut_off));
    CHECK(next_query(lab, Power::on) == cut_off);
    CHECK(device.unreachable_from.empty());
  }
  SECTION("no node reaches it, so its status is unknown but it stays trusted") {
    CHECK(next_query(lab, Power::unknown) != cut_off);
    CHECK(device.power == Power::unknown);
    CHECK(is_off_trusted(lab.cluster.node_state("n1"), "bmc-n1", boot));
    next_query(lab, Power::on);
    CHECK(device.power == Power::on);
    CHECK(device.unreachable_from.empty());
  }
}

TEST_CASE("device monitor: the loss of a node ends a running query") {
  Lab lab;
  REQUIRE(lab.accepts(n2, OperatePower{PowerOpKind::power_status, lab.cluster.host("n1"), n3}));
  lab.lose_n1();
  CHECK(lab.cluster.node_state("n1").loss);
  CHECK_FALSE(lab.cluster.node_state("n1").power);
}

TEST_CASE("power pre-check: the failover record shows how early the result was known") {
  Lab lab;
  lab.cluster.vm("web", {.on = "n1"});
  lab.state().time = lab.state().time + Duration(1000);  // since the device reported "on"
  lab.lose_n1();
  REQUIRE(lab.accepts(n2, FoundOff{lab.cluster.host("n1"), {"bmc-n1"}, Duration(800)}));
  REQUIRE(lab.state().failovers.size() == 1);
  const FailoverRecord& record = lab.state().failovers.begin()->second;
  CHECK(record.fenced.at(n1) == lab.state().time);
  CHECK(record.ring - record.found_off.at(n1) == Duration(800));
}

TEST_CASE("device monitor: a node whose query failed tries again if no other node is left") {
  Lab lab;
  DeviceStatus& bmc = lab.cluster.node_state("n1").device_status.at("bmc-n1");
  bmc.unreachable_from[n2];
  bmc.recent_failures = 1;
  lab.cluster.record_death("n3");
  const OperatePower first =
      plan_power(lab.state(), lab.state().time + Duration(300000)).intents.at(0);
  CHECK(first.target.node == n1);
  CHECK(first.executor == n2);
}

TEST_CASE("device monitor: a query waits while one endpoint is busy with a declared node") {
  Lab lab;
  for (const char* name : {"n1", "n2"}) {
    const std::string a = std::string("a-") + name;
    const std::string b = std::string("b-") + name;
    lab.state().config.fence_devices[a].options["ip"] = "pdu-a";
    lab.state().config.fence_devices[b].options["ip"] = "pdu-b";
    lab.state().config.fence_devices[b].parallel_calls = 2;
    lab.cluster.node_declaration(name).fencing = {{a, b}};
  }
  lab.cluster.record_death("n1").node_state("n1").power.emplace().kind = PowerOpKind::power_on;
  CHECK(plan_power(lab.state(), lab.state().time).intents.empty());
  lab.state().config.nodes.erase("n1");
  CHECK(plan_power(lab.state(), lab.state().time).intents.size() == 1);
}

}  // namespace device_monitor_test
