// Tests plan_starts where the greedy pass fails: the exact search, preemption and degraded mode.
#include <map>

#include "clusterd/engine/log/apply.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/vm.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace placement_preemption_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

// Returns "n4", "n4 after ci1 ci2", "n4 later" or "nowhere" for each VM in the plan.
std::map<std::string, std::string> places(const ClusterState& state) {
  std::map<std::string, std::string> result;
  const auto node_name = [&](NodeId id) { return state.nodes.at(id).name; };
  for (const Placement& placement : plan_vms(state, state.time).placements) {
    std::string& text = result[state.vms.at(placement.vm).name];
    if (const auto* chosen = std::get_if<Chosen>(&placement.result)) {
      text = node_name(chosen->node);
    } else if (const auto* waits = std::get_if<Waits>(&placement.result)) {
      text = node_name(waits->node) + (waits->kind == WaitKind::preemption ? " after" : " later");
      for (const VmId& vm : waits->preempts) text += " " + state.vms.at(vm).name;
    } else {
      text = "nowhere";
    }
  }
  return result;
}

std::vector<std::string> preempted(const ClusterState& state) {
  std::vector<std::string> names;
  for (const Body& intent : plan_vms(state, state.time).intents) {
    const auto* stop = std::get_if<StopVm>(&intent);
    if (stop == nullptr) continue;
    CHECK(stop->cause == Cause::preempted);
    names.push_back(state.vms.at(stop->vm).name);
  }
  return names;
}

std::optional<Notice> deliver(ClusterState& state, const Body& body) {
  const LogEntry entry{NodeId(2), {state.position.epoch, Incarnation(2), state.time, body}, {}};
  return apply(state, entry).rejection;
}

using Places = std::map<std::string, std::string>;

PlacementRules anti_affinity_with(const std::string& vm) {
  PlacementRules rules;
  rules.anti_affinity = {vm};
  return rules;
}

PlacementRules affinity_with(const std::string& vm) {
  PlacementRules rules;
  rules.affinity = {vm};
  return rules;
}

PlacementRules only_on(const std::string& node) {
  PlacementRules rules;
  rules.allow = {node};
  return rules;
}

// The tests fail n1, so its VMs must fit on n2 and n3. The sizes are in GiB.
ClusterBuilder two_survivors(std::uint64_t on_n2, std::uint64_t on_n3) {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2", {.memory = gib(on_n2)}).node("n3", {.memory = gib(on_n3)});
  return cluster;
}

}  // namespace

TEST_CASE("placement: VMs of 5, 3 and 3 GiB fit on nodes with 6 and 5 GiB free") {
  ClusterBuilder cluster = two_survivors(6, 5);
  cluster.vm("big", {.on = "n1", .memory = gib(5)});
  cluster.vm("small1", {.on = "n1", .memory = gib(3)}).vm("small2", {.on = "n1", .memory = gib(3)});
  cluster.record_death("n1");
  CHECK(places(cluster.build()) == Places{{"big", "n3"}, {"small1", "n2"}, {"small2", "n2"}});
}

TEST_CASE("placement: if not all VMs fit, the most important ones are placed") {
  ClusterBuilder cluster = two_survivors(6, 5);
  cluster.vm("first", {.on = "n1", .memory = gib(5), .priority = 900});
  cluster.vm("second", {.on = "n1", .memory = gib(6), .priority = 800});
  cluster.vm("third", {.on = "n1", .memory = gib(5), .priority = 700});
  cluster.record_death("n1");
  CHECK(places(cluster.build()) == Places{{"first", "n3"}, {"second", "n2"}, {"third", "nowhere"}});
}

TEST_CASE("preemption: the fewest VMs are stopped, then the least important, then the smallest") {
  ClusterBuilder cluster = two_survivors(12, 12);
  cluster.vm("web", {.on = "n1", .memory = gib(4)});
  cluster.vm("ci1", {.on = "n2", .memory = gib(2), .preemptible = true});
  cluster.vm("ci2", {.on = "n2", .memory = gib(2), .preemptible = true});
  cluster.vm("ci3", {.on = "n2", .memory = gib(4), .preemptible = true});
  cluster.vm("db", {.on = "n2", .memory = gib(4)});
  cluster.vm("db2", {.on = "n3", .memory = gib(10)});
  cluster.record_death("n1");
  SECTION("one large VM is stopped instead of two small ones") {
    const ClusterState state = cluster.build();
    CHECK(places(state) == Places{{"web", "n2 after ci3"}});
    CHECK(preempted(state) == std::vector<std::string>{"ci3"});
  }
  SECTION("the least important VM is stopped") {
    cluster.vm_state("ci1").size.memory = gib(4);
    cluster.vm_state("ci2").size.memory = 0;
    cluster.declaration("ci3").policy.priority = 501;
    CHECK(preempted(cluster.build()) == std::vector<std::string>{"ci1"});
  }
  SECTION("no VM is stopped before the lost node is confirmed dead") {
    cluster.come_back("n1").lose("n1").run("web", "n1");
    CHECK(places(cluster.build()) == Places{{"web", "n2 later"}});
    CHECK(preempted(cluster.build()).empty());
  }
}

TEST_CASE("preemption: no further VM is stopped while one is already making room") {
  ClusterBuilder cluster = two_survivors(8, 1);
  cluster.vm("web", {.on = "n1", .memory = gib(4)});
  cluster.vm("ci1", {.on = "n2", .memory = gib(4), .preemptible = true});
  cluster.vm("ci2", {.on = "n2", .memory = gib(4), .preemptible = true});
  cluster.record_death("n1");
  ClusterState state = cluster.build();
  REQUIRE(preempted(state) == std::vector<std::string>{"ci1"});
  const StopVm stop{cluster.vm_id("ci1"), Generation(0), cluster.host("n2"), Cause::preempted};
  REQUIRE_FALSE(deliver(state, stop));
  CHECK(places(state) == Places{{"web", "n2 after"}});
  CHECK(preempted(state).empty());

  SECTION("after the stop, the guaranteed VM starts and the preempted one waits") {
    const OpId op = state.vms.at(stop.vm).operation->id;
    REQUIRE_FALSE(
        deliver(state, VmOperationResult{op, stop.vm, Outcome::done, DomainState::absent, ""}));
    CHECK(places(state) == Places{{"web", "n2"}, {"ci1", "nowhere"}});
    CHECK(state.vms.at(stop.vm).next_cause == Cause::preempted);
  }
  SECTION("if the stop fails, another VM is preempted") {
    const OpId op = state.vms.at(stop.vm).operation->id;
    const VmOperationResult failed{op, stop.vm, Outcome::failed_without_effect,
                                   DomainState::running, "hangs"};
    REQUIRE_FALSE(deliver(state, failed));
    CHECK(preempted(state) == std::vector<std::string>{"ci2"});
  }
}

TEST_CASE("preemption: anti-affinity with a guaranteed VM preempts although there is capacity") {
  ClusterBuilder cluster = two_survivors(32, 1);
  cluster.vm("web", {.on = "n1", .memory = gib(4), .placement = anti_affinity_with("ci")});
  cluster.vm("ci", {.on = "n2", .memory = gib(4), .preemptible = true});
  cluster.record_death("n1");
  CHECK(places(cluster.build()) == Places{{"web", "n2 after ci"}});
}

TEST_CASE("preemption: preemptible VMs get the remaining capacity and preempt no other VM") {
  ClusterBuilder cluster = two_survivors(8, 1);
  cluster.vm("ci", {.on = "n1", .memory = gib(4), .priority = 900, .preemptible = true});
  cluster.vm("web", {.on = "n1", .memory = gib(8), .priority = 1});
  cluster.record_death("n1");
  CHECK(places(cluster.build()) == Places{{"web", "n2"}, {"ci", "nowhere"}});
  CHECK(preempted(cluster.build()).empty());
}

TEST_CASE("preemption: a group with one guaranteed member is guaranteed") {
  ClusterBuilder cluster = two_survivors(8, 1);
  cluster.vm("web", {.on = "n1", .memory = gib(8)});
  cluster.vm("db", {.on = "n2", .memory = gib(4)});
  cluster.vm("cache",
             {.on = "n2", .memory = gib(4), .placement = affinity_with("db"), .preemptible = true});
  cluster.record_death("n1");
  CHECK(places(cluster.build()) == Places{{"web", "nowhere"}});
}

TEST_CASE("preemption: a VM is preempted even if the search for all VMs reaches its limit") {
  // VMs of even sizes nearly fill nodes of odd sizes, which the search cannot decide in time.
  ClusterBuilder cluster;
  cluster.node("dead", {.memory = gib(2000)}).node("spare", {.memory = gib(8)});
  cluster.vm("ci", {.on = "spare", .memory = gib(8), .preemptible = true});
  std::uint64_t room = 0;
  for (std::uint64_t i = 0; i < 12; ++i) {
    cluster.node("n" + std::to_string(i), {.memory = gib(101 + 2 * i)});
    room += 101 + 2 * i;
  }
  for (std::uint64_t used = 0, i = 0; used + 40 <= room - 12; ++i) {
    const std::uint64_t size = 26 + 2 * (i % 7);
    cluster.vm("v" + std::to_string(i), {.on = "dead", .memory = gib(size), .priority = 900});
    used += size;
  }
  cluster.vm("web", {.on = "dead", .memory = gib(8), .priority = 1, .placement = only_on("spare")});
  cluster.record_death("dead");
  const ClusterState state = cluster.build();
  CHECK(places(state).at("web") == "spare after ci");
  CHECK(preempted(state) == std::vector<std::string>{"ci"});
}

TEST_CASE("preemption: apply rejects it for a VM that is not preemptible") {
  ClusterBuilder cluster = two_survivors(8, 8);
  cluster.vm("web", {.on = "n2"});
  ClusterState state = cluster.build();
  const StopVm stop{cluster.vm_id("web"), Generation(0), cluster.host("n2"), Cause::preempted};
  CHECK(deliver(state, stop) == notice::vm_not_preemptible("web"));
}

TEST_CASE("degraded mode: a recovery may overcommit a node, but a new start may not") {
  ClusterBuilder cluster = two_survivors(8, 1);
  cluster.vm("db", {.on = "n2", .memory = gib(6)}).vm("web", {.on = "n1", .memory = gib(4)});
  cluster.record_death("n1");
  CHECK(places(cluster.build()) == Places{{"web", "nowhere"}});
  cluster.settings([](ClusterSettings& s) { s.overcommit.degraded_memory = 1500; });
  ClusterState state = cluster.build();
  CHECK(places(state) == Places{{"web", "n2"}});
  const StartVm start{cluster.vm_id("web"), Generation(0), cluster.host("n2"), Cause::node_lost};
  SECTION("apply accepts the start") {
    CHECK_FALSE(deliver(state, start));
    CHECK(state.history.rbegin()->second.notice == notice::vm_starting_degraded("web", "n2"));
  }
  SECTION("it does not apply to a VM that has not run yet") {
    state.vms.at(start.vm).next_cause = Cause::desired;
    CHECK(places(state) == Places{{"web", "nowhere"}});
    CHECK(deliver(state, start) ==
          notice::start_violates_constraint(
              "web", "n2",
              notice::excluded_memory(Bytes{gib(4)}, Bytes{gib(2)}, Bytes{gib(2)}, std::nullopt)));
  }
  SECTION("the factor is a limit") {
    state.vms.at(start.vm).size.memory = gib(7);
    cluster.declaration("web").domain.size.memory = gib(7);
    state.config = cluster.build().config;
    CHECK(places(state) == Places{{"web", "nowhere"}});
  }
}

TEST_CASE("degraded mode: preemption is tried first") {
  ClusterBuilder cluster = two_survivors(8, 1);
  cluster.vm("ci", {.on = "n2", .memory = gib(4), .preemptible = true});
  cluster.vm("web", {.on = "n1", .memory = gib(6)});
  cluster.record_death("n1").settings(
      [](ClusterSettings& s) { s.overcommit.degraded_memory = 2000; });
  CHECK(places(cluster.build()) == Places{{"web", "n2 after ci"}});
}

TEST_CASE("degraded mode: a spare node sized for six VMs recovers nine") {
  ClusterBuilder cluster;
  for (const char* host : {"n1", "n2", "n3"}) {
    cluster.node(host, {.memory = gib(12)});
    for (const char* vm : {"a", "b", "c"}) cluster.vm(std::string(host) + vm, {.on = host});
  }
  cluster.backup("n4", {.memory = gib(24)});
  cluster.settings([](ClusterSettings& s) { s.overcommit.degraded_memory = 1500; });
  for (const char* host : {"n1", "n2", "n3"}) cluster.record_death(host);
  const Places plan = places(cluster.build());
  CHECK(plan.size() == 9);
  for (const auto& [vm, node] : plan) CHECK(node == "n4");
}

}  // namespace placement_preemption_test
