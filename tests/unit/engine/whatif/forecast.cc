// Tests forecasts of failures and drains.
#include "clusterd/engine/whatif/forecast.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/whatif.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace forecast_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

// Returns one line for each action, such as "web1 start n1 n4".
std::vector<std::string> actions_of(const ClusterState& state, const Forecast& forecast) {
  std::vector<std::string> lines;
  for (const auto& action : report_forecast(state, forecast).actions) {
    lines.push_back(action.vm + " " + std::string(name_of(action.action)) + " " +
                    (action.from.empty() ? "-" : action.from) + " " +
                    (action.to.empty() ? "-" : action.to));
  }
  return lines;
}

std::vector<std::string> unplaced_in(const ClusterState& state, const Forecast& forecast) {
  std::vector<std::string> names;
  for (const auto& vm : report_forecast(state, forecast).unplaced) names.push_back(vm.vm);
  return names;
}

struct WhatIfBench {
  ClusterBuilder cluster;

  [[nodiscard]] Forecast down(const std::set<std::string>& names) const {
    const ClusterState state = cluster.build();
    const auto nodes = nodes_named(state, names);
    REQUIRE(std::holds_alternative<FlatSet<NodeId>>(nodes));
    return forecast(state, std::get<FlatSet<NodeId>>(nodes), state.time);
  }
  [[nodiscard]] std::vector<std::string> actions(const std::set<std::string>& names) const {
    return actions_of(cluster.build(), down(names));
  }
};

// Three workers with three VMs each, and one spare node.
WhatIfBench three_plus_one() {
  WhatIfBench bench;
  for (const char* name : {"n1", "n2", "n3"}) bench.cluster.node(name, {.memory = gib(32)});
  bench.cluster.backup("n4", {.memory = gib(36)});
  for (int i = 0; i < 9; ++i) {
    bench.cluster.vm("vm" + std::to_string(i + 1),
                     {.on = "n" + std::to_string(i / 3 + 1), .memory = gib(4)});
  }
  return bench;
}

using Lines = std::vector<std::string>;

}  // namespace

TEST_CASE("forecast: the VMs of a failed node start on the spare node") {
  const WhatIfBench bench = three_plus_one();
  const Forecast forecast = bench.down({"n1"});
  CHECK(actions_of(bench.cluster.build(), forecast) ==
        Lines{"vm1 start n1 n4", "vm2 start n1 n4", "vm3 start n1 n4"});
  CHECK(forecast.feasible);
  CHECK(forecast.unplaced.empty());
  CHECK(forecast.degraded.empty());
}

TEST_CASE("forecast: a VM whose disks block its start is unplaced") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.vm_state("vm2").definition.missed["disk/vda"] = {NodeId{2}, "/san/overlay"};
  const Forecast forecast = bench.down({"n1"});
  CHECK_FALSE(forecast.feasible);
  CHECK(unplaced_in(bench.cluster.build(), forecast) == Lines{"vm2"});
}

TEST_CASE("forecast: one spare node can take the VMs of three nodes") {
  const WhatIfBench bench = three_plus_one();
  CHECK(bench.down({"n1", "n2"}).feasible);
  const Forecast all = bench.down({"n1", "n2", "n3"});
  CHECK(all.feasible);
  CHECK(all.actions.size() == 9);
}

TEST_CASE("forecast: a stable cluster has no actions") {
  const WhatIfBench bench = three_plus_one();
  const Forecast forecast = bench.down({});
  CHECK(forecast.actions.empty());
  CHECK(forecast.feasible);
  CHECK(forecast.after.vms == bench.cluster.build().vms);
}

TEST_CASE("forecast: an unplaced VM has a reason for each node") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.vm("big", {.on = "n1", .memory = gib(38), .priority = 100});
  const ClusterState state = bench.cluster.build();
  const Forecast forecast = bench.down({"n1"});
  CHECK_FALSE(forecast.feasible);
  REQUIRE(unplaced_in(state, forecast) == Lines{"big"});
  const ForecastReport report = report_forecast(state, forecast);
  REQUIRE(report.unplaced[0].reasons.size() == 4);
  CHECK(report.unplaced[0].reasons[0].node == "n1");
  CHECK(report.unplaced[0].reasons[0].reason == notice::excluded_not_member);
  CHECK(report.unplaced[0].reasons[1].reason ==
        notice::excluded_memory(Bytes{gib(38)}, Bytes{gib(20)}, Bytes{gib(18)}, std::nullopt));
}

TEST_CASE("forecast: an unplaced preemptible VM does not make a plan infeasible") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.vm("ci", {.on = "n1", .memory = gib(34), .priority = 100});
  bench.cluster.declaration("ci").policy.preemptible = true;
  const Forecast forecast = bench.down({"n1"});
  CHECK(forecast.feasible);
  REQUIRE(forecast.unplaced.size() == 1);
  CHECK_FALSE(forecast.unplaced[0].guaranteed);
  SECTION("unless a guaranteed VM has affinity with it") {
    bench.cluster.declaration("vm1").policy.placement->affinity = {"ci"};
    CHECK_FALSE(bench.down({"n1"}).feasible);
  }
}

TEST_CASE("forecast: a preempted VM restarts on a node that has capacity") {
  WhatIfBench bench;
  bench.cluster.node("n1", {.memory = gib(16)}).node("n2", {.memory = gib(16)});
  bench.cluster.node("n3", {.memory = gib(7)});
  bench.cluster.vm("web", {.on = "n1", .memory = gib(8)}).vm("db", {.on = "n2", .memory = gib(8)});
  bench.cluster.vm("ci", {.on = "n2", .memory = gib(6)});
  bench.cluster.declaration("ci").policy.preemptible = true;
  CHECK(bench.actions({"n1"}) == Lines{"ci preempt n2 -", "web start n1 n2", "ci start n2 n3"});
  bench.cluster.vm("other", {.on = "n3", .memory = gib(4)});
  const Forecast forecast = bench.down({"n1"});
  CHECK(actions_of(bench.cluster.build(), forecast) == Lines{"ci preempt n2 -", "web start n1 n2"});
  CHECK(unplaced_in(bench.cluster.build(), forecast) == Lines{"ci"});
  CHECK(forecast.feasible);
}

TEST_CASE("forecast: nodes that would run in degraded mode are listed") {
  WhatIfBench bench;
  bench.cluster.node("n1", {.memory = gib(8)}).node("n2", {.memory = gib(12)});
  bench.cluster.vm("a", {.on = "n1", .memory = gib(8)}).vm("b", {.on = "n2", .memory = gib(8)});
  CHECK_FALSE(bench.down({"n1"}).feasible);
  bench.cluster.settings([](ClusterSettings& s) { s.overcommit.degraded_memory = 1500; });
  const Forecast forecast = bench.down({"n1"});
  CHECK(forecast.feasible);
  CHECK(forecast.degraded == std::vector<NodeId>{bench.cluster.node_id("n2")});
}

TEST_CASE("forecast: VMs on surviving nodes make room only if they may migrate live") {
  WhatIfBench bench;
  bench.cluster.node("n1", {.memory = gib(8)}).node("n2", {.memory = gib(8)});
  bench.cluster.node("n3", {.memory = gib(8)});
  bench.cluster.vm("a", {.on = "n1", .memory = gib(6)});
  bench.cluster.vm("b", {.on = "n2", .memory = gib(3)}).vm("c", {.on = "n3", .memory = gib(3)});
  CHECK(bench.down({"n1"}).feasible);
  for (const char* vm : {"b", "c"}) {
    bench.cluster.declaration(vm).policy.migration = MigrationPolicy::never;
  }
  CHECK_FALSE(bench.down({"n1"}).feasible);
}

TEST_CASE("forecast: back-offs, start_after and start limits are ignored") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.settings([](ClusterSettings& settings) { settings.parallel_starts_per_node = 1; });
  bench.cluster.declaration("vm2").policy.start_after = std::set<std::string>{"vm1"};
  bench.cluster.vm_state("vm3").failures.next_try =
      bench.cluster.state().time + std::chrono::minutes(9);
  CHECK(bench.actions({"n1"}).size() == 3);
}

TEST_CASE("forecast: a restricted view, an untrusted state and disarm are ignored") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.state().view.authority = Authority::restricted;
  bench.cluster.state().untrusted_after = OpId{};
  bench.cluster.state().disarm = Disarm{};
  CHECK(bench.actions({"n1"}).size() == 3);
}

TEST_CASE("forecast: the VMs of a lost node start where capacity is reserved for them") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.lose("n2");
  CHECK(bench.actions({}) == Lines{"vm4 start n2 n4", "vm5 start n2 n4", "vm6 start n2 n4"});
  CHECK(bench.actions({"n2"}) == bench.actions({}));
}

TEST_CASE("forecast: the failure of a dead node changes nothing") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.record_death("n2");
  CHECK(bench.actions({"n2"}) == bench.actions({}));
  CHECK(bench.actions({"n2"}).size() == 3);
}

TEST_CASE("forecast: a node in its post_fence_delay takes VMs if no other node can") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.lose("n2").lose("n3").record_death("n2").record_death("n3");
  bench.cluster.node_state("n4").settle_until =
      bench.cluster.state().time + std::chrono::seconds(9);
  const Forecast forecast = bench.down({"n1"});
  CHECK(forecast.feasible);
  CHECK(forecast.actions.size() == 9);
}

TEST_CASE("forecast: open operations succeed") {
  WhatIfBench bench = three_plus_one();
  const auto open = [&](const std::string& vm, const std::string& node, VmOpKind kind) {
    VmOperation operation;
    operation.id = {Epoch(1), LogIndex(7)};
    operation.kind = kind;
    operation.executor = bench.cluster.host(node);
    bench.cluster.vm_state(vm).operation = operation;
  };
  open("vm1", "n1", VmOpKind::start);
  bench.cluster.vm_state("vm1").holders[bench.cluster.host("n1")] = ObservedState{};
  open("vm9", "n3", VmOpKind::stop);
  bench.cluster.command("vm9", DesiredState::stopped);
  const Forecast stable = bench.down({});
  CHECK(stable.actions.empty());
  CHECK(active_on(stable.after.vms.at(bench.cluster.vm_id("vm1"))) == bench.cluster.host("n1"));
  CHECK(stable.after.vms.at(bench.cluster.vm_id("vm9")).holders.empty());
  CHECK(bench.actions({"n1"}).size() == 3);
  CHECK(bench.actions({"n3"}).size() == 2);
}

TEST_CASE("forecast: stops and restarts are listed in order") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.command("vm1", DesiredState::stopped);
  bench.cluster.vm_state("vm5").restart_requested = true;
  CHECK(bench.actions({}) == Lines{"vm1 stop n1 -", "vm5 stop n2 -", "vm5 start n2 n2"});
}

TEST_CASE("forecast: a VM with a missing report is assumed to run nowhere") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.vm("new");
  bench.cluster.vm_state("new").awaiting.insert(bench.cluster.host("n2").node);
  REQUIRE(bench.actions({}).size() == 1);
  CHECK(bench.actions({})[0].rfind("new start - n", 0) == 0);
}

TEST_CASE("forecast: no VM is placed if all nodes fail") {
  const WhatIfBench bench = three_plus_one();
  const Forecast forecast = bench.down({"n1", "n2", "n3", "n4"});
  CHECK(forecast.unplaced.size() == 9);
  CHECK(forecast.actions.empty());
}

TEST_CASE("forecast: the prediction equals the plan after the real failure") {
  WhatIfBench bench = three_plus_one();
  const Lines predicted = bench.actions({"n1", "n3"});
  bench.cluster.record_death("n1").record_death("n3");
  CHECK(bench.actions({}) == predicted);
}

TEST_CASE("forecast: unknown nodes are rejected with a list of the known ones") {
  const ClusterState state = three_plus_one().cluster.build();
  const auto named = nodes_named(state, {"n1", "n7", "n9"});
  CHECK(std::get<Notice>(named) == notice::unknown_node("n7, n9", Lines{"n1", "n2", "n3", "n4"}));
}

TEST_CASE("forecast: the reserve is that of the resulting cluster") {
  WhatIfBench bench = three_plus_one();
  CHECK(bench.down({}).reserve.ok);
  const Forecast forecast = bench.down({"n4"});
  CHECK(forecast.feasible);
  CHECK(forecast.reserve == reserve_of(forecast.after, forecast.after.time));
  // Three nodes with 20 GiB free each tolerate another failure; two nodes with nine VMs do not.
  CHECK(forecast.reserve.tolerated >= 1);
  CHECK_FALSE(bench.down({"n4", "n3"}).reserve.ok);
}

TEST_CASE("forecast: a drain that would endanger quorum is reported as rejected") {
  const WhatIfBench bench = three_plus_one();
  const ClusterState state = bench.cluster.build();
  const NodeId n1 = bench.cluster.node_id("n1");
  const NodeId n2 = bench.cluster.node_id("n2");
  CHECK_FALSE(forecast(state, {}, state.time, {n1}).drain_rejected);
  const Forecast both = forecast(state, {}, state.time, {n1, n2});
  CHECK(both.drain_rejected == drain_blocker(state, {n1, n2}));
  CHECK(report_forecast(state, both).drain_rejected ==
        notice::drain_would_lose_quorum(Lines{"n1", "n2"}));
  // A failed node has no vote either.
  CHECK(forecast(state, {n1}, state.time, {n2}).drain_rejected ==
        notice::drain_would_lose_quorum(Lines{"n2"}));
  CHECK_FALSE(forecast(state, {n1, n2}, state.time).drain_rejected);
}

TEST_CASE("forecast: nodes that have never joined change nothing") {
  WhatIfBench bench = three_plus_one();
  ClusterState& state = bench.cluster.state();
  state.nodes[NodeId(5)].name = "n5";  // in corosync.conf only
  const Forecast result = forecast(state, {NodeId(5), NodeId(6)}, state.time, {NodeId(7)});
  CHECK(result.actions.empty());
  CHECK(result.after.nodes == state.nodes);
}

TEST_CASE("forecast: a drain restarts the VMs that do not migrate live") {
  WhatIfBench bench;
  bench.cluster.node("n1").node("n2").vm("a", {.on = "n1"}).vm("b", {.on = "n1"});
  bench.cluster.declaration("a").policy.migration = MigrationPolicy::restart;
  const ClusterState state = bench.cluster.build();
  CHECK(actions_of(state, forecast(state, {}, state.time, {NodeId(1)})) ==
        Lines{"a stop n1 -", "b migrate n1 n2", "a start n1 n2"});
}

TEST_CASE("forecast: an overcommitted node without a daemon is not in degraded mode") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.vm("big", {.on = "n1", .memory = gib(30)});
  bench.cluster.state().view.voters.erase(NodeId(1));
  bench.cluster.state().view.daemon_down.insert(NodeId(1));
  CHECK(bench.down({}).degraded.empty());
}

TEST_CASE("forecast: fencing a lost node or querying a device does not change the placement") {
  WhatIfBench bench = three_plus_one();
  bench.cluster.lose("n2");
  const Lines before = bench.actions({});
  bench.cluster.node_state("n2").power = PowerOperation{.kind = PowerOpKind::fence};
  bench.cluster.node_state("n4").power = PowerOperation{.kind = PowerOpKind::power_status};
  CHECK(bench.actions({}) == before);
}

TEST_CASE("forecast: a VM that has never run has no source node, even after failed starts") {
  WhatIfBench bench;
  bench.cluster.node("n1").vm("a").vm_state("a").next_cause = Cause::relocation;
  CHECK(bench.actions({}) == Lines{"a start - n1"});
}

TEST_CASE("forecast: each VM with anti-affinity to a member of a group is stopped once") {
  WhatIfBench bench;
  bench.cluster.node("n1").node("n2");
  for (const char* name : {"x", "y"}) bench.cluster.vm(name, {.on = "n2", .preemptible = true});
  bench.cluster.vm("a", {.on = "n1", .placement = {.anti_affinity = {"y"}}});
  bench.cluster.vm("b", {.on = "n1", .placement = {.anti_affinity = {"x"}}});
  bench.cluster.declaration("a").policy.placement->affinity = {"b"};
  bench.cluster.vm_state("x").restart_requested = true;
  CHECK(bench.actions({"n1"}) ==
        Lines{"x stop n2 -", "y preempt n2 -", "a start n1 n2", "b start n1 n2"});
}

TEST_CASE("forecast: a node counts as failed until a requested fence is cancelled") {
  WhatIfBench bench;
  bench.cluster.node("n1").node("n2").node("n3", {.memory = gib(1)});
  bench.cluster.vm("a", {.on = "n1"}).vm("b", {.on = "n2"});
  NodeState& n2 = bench.cluster.node_state("n2");
  n2.fence_requested = n2.boot;
  n2.power = PowerOperation{.kind = PowerOpKind::fence, .target = bench.cluster.host("n2")};
  CHECK(unplaced_in(bench.cluster.build(), bench.down({"n1"})) == Lines{"a", "b"});
  n2.fence_requested.reset();
  CHECK(bench.actions({"n1"}) == Lines{"a start n1 n2"});
}

TEST_CASE("forecast: a drain is not feasible if a VM is known to be unable to leave") {
  WhatIfBench bench = three_plus_one();
  ClusterState& state = bench.cluster.state();
  const NodeId n1 = bench.cluster.node_id("n1");
  const auto drain = [&] { return forecast(state, {}, state.time, {n1}); };
  bench.cluster.declaration("vm2").policy.migration = MigrationPolicy::never;
  REQUIRE(drain().feasible);
  SECTION("its disk is local") {
    bench.cluster.vm_state("vm1").disks.watched = {bench.cluster.host("n1"),
                                                   bench.cluster.vm_state("vm1").generation,
                                                   {{"vda", {.local = true}}}};
    CHECK(drain().drain_problems == std::vector{notice::drain_disk_local("vm1", "vda", "n1")});
  }
  SECTION("it uses a PCI device of the host") {
    bench.cluster.declaration("vm1").domain.devices["hostdev/0000:41:00.0"].needs = {
        Need{NeedKind::pci_device, "0000:41:00.0"}};
    state.settle();
    CHECK(drain().drain_problems.at(0) == notice::drain_pci_device);
  }
  SECTION("its migrations keep failing") {
    bench.cluster.vm_state("vm1").migration.failed = 2;
    CHECK(drain().drain_problems.at(0) == notice::drain_migrations_failed);
  }
  SECTION("no node can take it") {
    bench.cluster.declaration("vm1").policy.placement.emplace().allow = {"n1"};
    CHECK(drain().drain_problems.at(0) == notice::remains_no_target);
  }
  SECTION("it is unmanaged") {
    bench.cluster.command("vm1", DesiredState::unmanaged);
    CHECK(drain().drain_problems == std::vector{notice::remains_unmanaged("vm1")});
  }
  CHECK_FALSE(drain().feasible);
  CHECK(forecast(state, {}, state.time, {bench.cluster.node_id("n2")}).feasible);
}

TEST_CASE("forecast: a disarmed cluster can drain only an empty node") {
  WhatIfBench bench = three_plus_one();
  ClusterState& state = bench.cluster.state();
  state.disarm = Disarm{};
  CHECK_FALSE(forecast(state, {}, state.time, {bench.cluster.node_id("n1")}).feasible);
  CHECK(forecast(state, {}, state.time, {bench.cluster.node_id("n4")}).feasible);
}

}  // namespace forecast_test
