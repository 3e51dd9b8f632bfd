// Upgrades, one host after the other: whose daemon may be restarted, and what has to wait.
#include "clusterd/engine/upgrade.h"

#include <catch2/catch.hpp>

#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;

TEST_CASE("upgrade: a daemon may be restarted when the others can do without it") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n1"});
  const auto brake = [&] { return restart_brake(cluster.state(), NodeId(1)); };
  CHECK(brake().empty());
  SECTION("something is under way there") {
    auto& operation = cluster.vm_state("web").operation.emplace();
    operation.kind = VmOpKind::migrate;
    operation.executor = cluster.host("n2");
    operation.target = cluster.host("n1");
    CHECK(brake() == "web is being moved");
    CHECK(restart_brake(cluster.state(), NodeId(3)).empty());
  }
  SECTION("another host is lost") {
    cluster.lose("n3");
    CHECK(brake() == "n3 is lost, and its VMs are to be recovered");
  }
  SECTION("the others would be no majority") {
    cluster.prove_dead("n3");
    CHECK(brake() ==
          "the daemons of the others are no majority: nothing would be recovered meanwhile");
  }
}

TEST_CASE("upgrade: what not every daemon knows waits, and the old ones are named") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").node("n4");
  ClusterState& state = cluster.state();
  state.feature_level = 1;
  for (auto& [id, member] : state.view.members) member.feature_level = id == NodeId(2) ? 1 : 2;
  state.view.members.erase(NodeId(4));
  CHECK(needs_upgrade(state, 1).empty());
  CHECK(needs_upgrade(state, 2) ==
        "it needs feature level 2, and the cluster uses 1 until every node has said that it knows "
        "more: upgrade clusterd on n2, n4 (away)");
  cluster.come_back("n4");
  for (auto& [id, member] : state.view.members) member.feature_level = 2;
  CHECK(needs_upgrade(state, 2).ends_with("has said that it knows more"));
  state.feature_level = 2;
  CHECK(needs_upgrade(state, 2).empty());
}
