#include "clusterd/engine/placement/scheduler/placement.h"

#include <map>

#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace placement_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

ClusterBuilder three_nodes() {
  return ClusterBuilder().node("n1").node("n2").node("n3");
}

// Three workers with three VMs each, and the spare node n4, which can run all nine.
ClusterBuilder classic() {
  ClusterBuilder cluster = three_nodes();
  cluster.backup("n4", {.memory = gib(36)});
  for (const char* host : {"n1", "n2", "n3"}) {
    for (const char* vm : {"a", "b", "c"}) cluster.vm(std::string(host) + vm, {.on = host});
  }
  return cluster;
}

// Returns a demand for every VM without a holder.
std::vector<StartDemand> all_demands(const ClusterState& state) {
  std::vector<StartDemand> demands;
  for (const auto& [id, vm] : state.vms) {
    if (vm.holders.empty()) demands.push_back({id, vm.next_cause, std::nullopt, {}});
  }
  return demands;
}

using Places = std::map<std::string, std::string>;

// Returns "n4", "wait n4" or "none" for each VM, by name.
Places plan_of(const ClusterState& state, const std::vector<StartDemand>& demands) {
  Places places;
  for (const Placement& placement : plan_starts(state, demands, state.time)) {
    std::string& text = places[state.vms.at(placement.vm).name];
    REQUIRE(text.empty());  // each VM has one result
    if (const auto* chosen = std::get_if<Chosen>(&placement.result)) {
      text = state.nodes.at(chosen->node).name;
    } else if (const auto* waits = std::get_if<Waits>(&placement.result)) {
      text = "wait " + state.nodes.at(waits->node).name;
    } else {
      text = "none";
    }
  }
  return places;
}

Places plan_of(const ClusterState& state) {
  return plan_of(state, all_demands(state));
}

// Returns why the VM waits, or why each node is excluded.
std::vector<Notice> reasons_of(const ClusterState& state, const std::string& vm,
                               const std::vector<StartDemand>& demands) {
  std::vector<Notice> reasons;
  for (const Placement& placement : plan_starts(state, demands, state.time)) {
    if (state.vms.at(placement.vm).name != vm) continue;
    if (const auto* waits = std::get_if<Waits>(&placement.result)) return {waits->reason};
    for (const Exclusion& exclusion : std::get<NoCandidate>(placement.result).excluded) {
      reasons.push_back(describe(exclusion));
    }
  }
  return reasons;
}

std::vector<Notice> reasons_of(const ClusterState& state, const std::string& vm) {
  return reasons_of(state, vm, all_demands(state));
}

// The sizes are in GiB.
Notice lacks_memory(std::uint64_t needed, std::uint64_t free) {
  return notice::excluded_memory(Bytes{gib(needed)}, Bytes{gib(free)}, Bytes{gib(needed - free)},
                                 std::nullopt);
}

}  // namespace

TEST_CASE("placement: the VMs of a dead node go to the spare node") {
  const ClusterState state = classic().record_death("n1").build();
  CHECK(plan_of(state) == Places{{"n1a", "n4"}, {"n1b", "n4"}, {"n1c", "n4"}});
}

TEST_CASE("placement: the VMs of two or three dead nodes also fit on the spare node") {
  ClusterBuilder cluster = classic().record_death("n1").record_death("n2");
  CHECK(plan_of(cluster.build()).size() == 6);
  cluster.record_death("n3");
  const Places plan = plan_of(cluster.build());
  CHECK(plan.size() == 9);
  for (const auto& [vm, where] : plan) CHECK(where == "n4");
}

TEST_CASE("placement: when the spare node is full, recovery spreads over the workers") {
  ClusterBuilder cluster = classic();
  cluster.node_state("n4").facts.total.memory = gib(4);
  cluster.node_state("n3").facts.total.memory = gib(128);
  const Places plan = plan_of(cluster.record_death("n1").build());
  CHECK(plan == Places{{"n1a", "n4"}, {"n1b", "n3"}, {"n1c", "n3"}});
}

TEST_CASE("placement: the VMs of a node that is not confirmed dead only get a reservation") {
  const ClusterState state = classic().lose("n1").build();
  CHECK(plan_of(state) == Places{{"n1a", "wait n4"}, {"n1b", "wait n4"}, {"n1c", "wait n4"}});
  CHECK(reasons_of(state, "n1a") == std::vector{notice::start_waits_for_fencing("n1")});
}

TEST_CASE("placement: a new start of higher priority cannot steal the reserved spare node") {
  ClusterBuilder cluster = classic();
  for (const char* worker : {"n1", "n2", "n3"}) {
    cluster.node_state(worker).facts.total.memory = gib(12);
  }
  cluster.node_state("n4").facts.total.memory = gib(14);
  cluster.vm("new", {.priority = 900}).lose("n1");
  const ClusterState state = cluster.build();
  CHECK(reasons_of(state, "new") == std::vector{notice::excluded_lost(), lacks_memory(4, 0),
                                                lacks_memory(4, 0), lacks_memory(4, 2)});
  CHECK(plan_of(state).at("n1c") == "wait n4");
}

TEST_CASE("placement: nothing is reserved for VMs that are not meant to run") {
  ClusterBuilder cluster = classic().command("n1a", DesiredState::stopped);
  cluster.vm_state("n1b").guest_off = true;
  const Places plan = plan_of(cluster.lose("n1").build());
  CHECK(plan == Places{{"n1c", "wait n4"}});
}

TEST_CASE("placement: nothing is reserved for a VM that may still run on another node") {
  const ClusterState state = classic().run("n1a", "n2").lose("n1").build();
  CHECK(plan_of(state).count("n1a") == 0);
}

TEST_CASE("placement: a new VM takes a worker, and the spare node only if no worker fits") {
  ClusterBuilder cluster = classic().vm("new").vm("huge", {.memory = gib(60)});
  cluster.node_state("n4").facts.total.memory = gib(256);
  cluster.vm("wide", {.memory = gib(60)});
  const Places plan = plan_of(cluster.build());
  CHECK(plan.at("new") == "n1");
  CHECK(plan.at("huge") == "n4");
  CHECK(plan.at("wide") == "n4");
}

TEST_CASE("placement: a worker comes before the spare node even against a soft rule") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").backup("n2").vm("a", {.on = "n1"});
  VmOptions options;
  options.placement.prefer.anti_affinity = {"a"};
  CHECK(plan_of(cluster.vm("b", options).build()) == Places{{"b", "n1"}});
}

TEST_CASE("placement: preferred nodes are tried in order, and unavailable ones are skipped") {
  ClusterBuilder cluster = three_nodes();
  VmOptions options;
  options.placement.prefer.nodes = {{"n3"}, {"n2"}};
  cluster.vm("a", options);
  CHECK(plan_of(cluster.build()) == Places{{"a", "n3"}});
  cluster.node_state("n3").maintenance = true;
  CHECK(plan_of(cluster.build()) == Places{{"a", "n2"}});
  cluster.node_state("n2").maintenance = true;
  CHECK(plan_of(cluster.build()) == Places{{"a", "n1"}});
}

TEST_CASE("placement: soft rules count in both directions") {
  ClusterBuilder cluster = three_nodes();
  VmOptions apart;
  apart.on = "n1";
  apart.placement.prefer.anti_affinity = {"b"};
  cluster.vm("a", apart).vm("b");
  CHECK(plan_of(cluster.build()) == Places{{"b", "n2"}});
  VmOptions together;
  together.placement.prefer.affinity = {"a"};
  cluster.vm("c", together);
  CHECK(plan_of(cluster.build()) == Places{{"b", "n2"}, {"c", "n1"}});
}

TEST_CASE("placement: a VM returns to its previous node, or else takes the emptiest one") {
  ClusterBuilder cluster = three_nodes().vm("a", {.on = "n1"}).vm("b", {.on = "n2"});
  cluster.vm("c");
  CHECK(plan_of(cluster.build()) == Places{{"c", "n3"}});
  cluster.vm_state("c").last_host = cluster.host("n2");
  CHECK(plan_of(cluster.build()) == Places{{"c", "n2"}});
}

TEST_CASE("placement: a restart in place stays on its node unless that node is excluded") {
  ClusterBuilder cluster = three_nodes().vm("a");
  StartDemand demand{cluster.vm_id("a"), Cause::restart_in_place, cluster.node_id("n3"), {}};
  CHECK(plan_of(cluster.build(), {demand}) == Places{{"a", "n3"}});
  cluster.node_state("n3").facts.problem = "libvirt is down";
  CHECK(plan_of(cluster.build(), {demand}) == Places{{"a", "n1"}});
}

TEST_CASE("placement: recoveries come first, then higher priority, then larger size") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(8)});
  cluster.vm("new", {.memory = gib(8), .priority = 900});
  cluster.vm("small", {.memory = gib(3), .priority = 100});
  cluster.vm("large", {.memory = gib(4), .priority = 100});
  cluster.vm("vital", {.memory = gib(2), .priority = 200});
  for (const char* vm : {"small", "large", "vital"}) {
    cluster.vm_state(vm).next_cause = Cause::node_lost;
  }
  const ClusterState state = cluster.build();
  std::vector<std::string> order;
  for (const Placement& placement : plan_starts(state, all_demands(state), state.time)) {
    order.push_back(state.vms.at(placement.vm).name);
  }
  CHECK(order == std::vector<std::string>{"vital", "large", "small", "new"});
  CHECK(reasons_of(state, "small") == std::vector{lacks_memory(3, 2)});
}

TEST_CASE("placement: starts beyond parallel_starts_per_node wait and keep their reservation") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").vm("busy", {.on = "n1"});
  VmOperation start;
  start.executor = cluster.host("n1");
  cluster.vm_state("busy").operation = start;
  cluster.vm("a").vm("b");
  cluster.settings([](ClusterSettings& s) { s.parallel_starts_per_node = 2; });
  CHECK(plan_of(cluster.build()) == Places{{"a", "n1"}, {"b", "wait n1"}});
  CHECK(reasons_of(cluster.build(), "b") == std::vector{notice::start_waits_for_slot("n1", 2)});
  SECTION("a start with an unknown outcome uses no slot") {
    cluster.vm_state("busy").operation->unknown = true;
    CHECK(plan_of(cluster.build()) == Places{{"a", "n1"}, {"b", "n1"}});
  }
  SECTION("null means no limit") {
    cluster.settings([](ClusterSettings& s) { s.parallel_starts_per_node.reset(); });
    CHECK(plan_of(cluster.build()) == Places{{"a", "n1"}, {"b", "n1"}});
  }
}

TEST_CASE("placement: a VM with a reason to wait keeps its reservation and does not start") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(6)}).vm("a").vm("b");
  const ClusterState state = cluster.build();
  std::vector<StartDemand> demands = all_demands(state);
  demands[0].wait_reason = notice::start_after_not_running("db1");
  CHECK(plan_of(state, demands) == Places{{"a", "wait n1"}, {"b", "none"}});
  CHECK(reasons_of(state, "a", demands) == std::vector{*demands[0].wait_reason});
  CHECK(reasons_of(state, "b", demands) == std::vector{lacks_memory(4, 2)});
}

TEST_CASE("placement: a VM that is not declared has no candidate") {
  ClusterBuilder cluster = three_nodes().vm("a");
  const StartDemand demand{VmId{numbered_uuid(9, 9)}, Cause::desired, std::nullopt, {}};
  const auto plan = plan_starts(cluster.build(), {demand}, ClusterTime{});
  REQUIRE(plan.size() == 1);
  CHECK(std::get<NoCandidate>(plan[0].result).reason == notice::placement_vm_undeclared);
}

TEST_CASE("placement: placing a single VM respects earlier decisions of the plan") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").vm("a").vm("b");
  cluster.declaration("a").policy.placement->anti_affinity = {"b"};
  const ClusterState state = cluster.build();
  PlacementInput input(state, state.time);
  const StartDemand demand{cluster.vm_id("a"), Cause::desired, std::nullopt, {}};
  CHECK(std::get<Chosen>(place(input, demand)).node == NodeId(1));
  input.take(cluster.vm_id("b"), {gib(1), 1}, NodeId(1));
  CHECK(std::get<Chosen>(place(input, demand)).node == NodeId(2));
}

TEST_CASE("placement: the first of several demands for one VM counts") {
  const ClusterBuilder cluster = three_nodes().vm("a");
  const StartDemand first{cluster.vm_id("a"), Cause::desired, NodeId(3), {}};
  const StartDemand second{cluster.vm_id("a"), Cause::desired, NodeId(2), {}};
  CHECK(plan_of(cluster.build(), {first, second}) == Places{{"a", "n3"}});
}

TEST_CASE("placement: a VM counts only once on a node where it may already be active") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(8)});
  cluster.vm("a", {.on = "n1"}).vm("b");
  CHECK(plan_of(cluster.build(), {{.vm = cluster.vm_id("a")}, {.vm = cluster.vm_id("b")}}) ==
        Places{{"a", "n1"}, {"b", "n1"}});
}

TEST_CASE("placement: a deleted VM is not placed") {
  ClusterBuilder cluster = three_nodes().vm("a", {.on = "n1"});
  cluster.vm_state("a").tombstone = true;
  const PlacementInput input(cluster.state(), cluster.state().time);
  CHECK(std::get<NoCandidate>(place(input, {.vm = cluster.vm_id("a")})).reason ==
        notice::placement_vm_undeclared);
}

}  // namespace placement_test
