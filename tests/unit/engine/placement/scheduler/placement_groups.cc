#include <map>

#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace placement_groups_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

VmOptions affinity_with(std::set<std::string> others, std::uint64_t memory = gib(4)) {
  VmOptions options;
  options.memory = memory;
  options.placement.affinity = std::move(others);
  return options;
}

std::vector<StartDemand> demands_of(const ClusterBuilder& cluster,
                                    const std::vector<std::string>& vms, Cause cause) {
  std::vector<StartDemand> demands;
  for (const std::string& vm : vms) {
    demands.push_back({cluster.vm_id(vm), cause, std::nullopt, {}});
  }
  return demands;
}

// Returns the chosen node of each VM that starts, by name.
std::map<std::string, std::string> places(const ClusterState& state,
                                          const std::vector<StartDemand>& demands) {
  std::map<std::string, std::string> result;
  for (const Placement& placement : plan_starts(state, demands, state.time)) {
    const std::string& name = state.vms.at(placement.vm).name;
    if (const auto* chosen = std::get_if<Chosen>(&placement.result)) {
      result[name] = state.nodes.at(chosen->node).name;
    }
  }
  return result;
}

using Places = std::map<std::string, std::string>;

}  // namespace

TEST_CASE("groups: a group goes to one node that fits all of it") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(7)});
  cluster.node("n2", {.memory = gib(12)});
  cluster.vm("a", affinity_with({"b"})).vm("b").vm("c", affinity_with({"b"}));
  CHECK(places(cluster.build(), demands_of(cluster, {"a", "b", "c"}, Cause::desired)) ==
        Places{{"a", "n2"}, {"b", "n2"}, {"c", "n2"}});
}

TEST_CASE("groups: a group that fits on no node does not start, and its total size is reported") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(7)});
  cluster.vm("a", affinity_with({"b"})).vm("b");
  const ClusterState state = cluster.build();
  const auto plan = plan_starts(state, demands_of(cluster, {"a", "b"}, Cause::desired), {});
  REQUIRE(plan.size() == 2);
  for (const Placement& placement : plan) {
    const auto& none = std::get<NoCandidate>(placement.result);
    REQUIRE(none.excluded.size() == 1);
    CHECK(describe(none.excluded[0]) ==
          notice::excluded_memory(Bytes{gib(8)}, Bytes{gib(7)}, Bytes{gib(1)}, 2));
  }
}

TEST_CASE("groups: capacity is reserved for members that cannot start yet") {
  ClusterBuilder cluster = ClusterBuilder().node("n1", {.memory = gib(10)});
  cluster.node("n2", {.memory = gib(10)});
  cluster.vm("a", affinity_with({"b"}, gib(5))).vm("b", {.memory = gib(5)});
  VmOptions other{.memory = gib(5), .priority = 1};
  other.placement.prefer.nodes = {{"n1"}};
  cluster.vm("other", other);
  CHECK(places(cluster.build(), demands_of(cluster, {"a", "other"}, Cause::desired)) ==
        Places{{"a", "n1"}, {"other", "n2"}});
  SECTION("nothing is reserved for members that are not meant to run") {
    cluster.command("b", DesiredState::stopped);
    CHECK(places(cluster.build(), demands_of(cluster, {"a", "other"}, Cause::desired)) ==
          Places{{"a", "n1"}, {"other", "n1"}});
  }
}

TEST_CASE("groups: further members follow the one that runs") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").node("n3");
  cluster.vm("a", {.on = "n2"}).vm("b", affinity_with({"a"})).vm("c", affinity_with({"b"}));
  CHECK(places(cluster.build(), demands_of(cluster, {"b", "c"}, Cause::desired)) ==
        Places{{"b", "n2"}, {"c", "n2"}});
  SECTION("they follow individually while they fit") {
    cluster.node_state("n2").facts.total.memory = gib(8);
    CHECK(places(cluster.build(), demands_of(cluster, {"b", "c"}, Cause::desired)) ==
          Places{{"b", "n2"}});
  }
}

TEST_CASE("groups: a recovery skips a spare node that is too small for the whole group") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2");
  cluster.backup("n3", {.memory = gib(6)});
  cluster.vm("a", affinity_with({"b"})).vm("b").vm("single");
  for (const char* vm : {"a", "b", "single"}) cluster.run(vm, "n1");
  cluster.record_death("n1");
  CHECK(places(cluster.build(), demands_of(cluster, {"a", "b", "single"}, Cause::node_lost)) ==
        Places{{"a", "n2"}, {"b", "n2"}, {"single", "n3"}});
}

TEST_CASE("groups: a member on a lost node does not tie the group to that node") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").backup("n3");
  cluster.vm("a", affinity_with({"b"})).vm("b").run("b", "n1").lose("n1");
  const ClusterState state = cluster.build();
  const auto plan = plan_starts(state, demands_of(cluster, {"a"}, Cause::node_lost), state.time);
  REQUIRE(plan.size() == 2);
  CHECK(std::get<Chosen>(plan[0].result).node == NodeId(3));
  CHECK(std::get<Waits>(plan[1].result).node == NodeId(3));
}

TEST_CASE("groups: VMs with both affinity and anti-affinity fit nowhere") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2");
  VmOptions torn = affinity_with({"b"});
  torn.placement.anti_affinity = {"b"};
  cluster.vm("a", torn).vm("b");
  CHECK(places(cluster.build(), demands_of(cluster, {"a", "b"}, Cause::desired)).empty());
}

TEST_CASE("groups: anti-affinity applies between the VMs of one plan") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2");
  VmOptions apart;
  apart.placement.anti_affinity = {"a"};
  cluster.vm("a").vm("b", apart).vm("c", apart);
  const auto result = places(cluster.build(), demands_of(cluster, {"a", "b", "c"}, Cause::desired));
  CHECK(result == Places{{"a", "n1"}, {"b", "n2"}, {"c", "n2"}});
}

}  // namespace placement_groups_test
