#include "clusterd/engine/kernel/upgrade.h"

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/notices.h"

namespace upgrade_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

TEST_CASE("upgrade: a daemon may be restarted only if the cluster does not depend on it") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n1"});
  const auto blocker = [&] { return daemon_restart_blocker(cluster.state(), NodeId(1)); };
  CHECK_FALSE(blocker());
  SECTION("the node is the target of a migration") {
    auto& operation = cluster.vm_state("web").operation.emplace();
    operation.kind = VmOpKind::migrate;
    operation.executor = cluster.host("n2");
    operation.migration = MigrationOperation{cluster.host("n1")};
    CHECK(blocker() == notice::restart_would_abort_migration("web"));
    CHECK_FALSE(daemon_restart_blocker(cluster.state(), NodeId(3)));
  }
  SECTION("another node is lost") {
    cluster.lose("n3");
    CHECK(blocker() == notice::restart_would_delay_failover("n3"));
  }
  SECTION("the other nodes would not be a majority") {
    cluster.record_death("n3");
    CHECK(blocker() == notice::restart_would_lose_majority);
  }
}

TEST_CASE(
    "upgrade: a feature is blocked until the cluster uses its level, and old nodes are named") {
  using Names = std::vector<std::string>;
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").node("n4");
  ClusterState& state = cluster.state();
  state.feature_level = 1;
  for (auto& [id, member] : state.view.voters) member.feature_level = id == NodeId(2) ? 1 : 2;
  state.view.voters.erase(NodeId(4));
  CHECK_FALSE(upgrade_blocker(state, 1));
  CHECK(upgrade_blocker(state, 2) == notice::feature_level_too_low(2, 1, Names{"n2"}, Names{"n4"}));
  cluster.come_back("n4");
  for (auto& [id, member] : state.view.voters) member.feature_level = 2;
  CHECK(upgrade_blocker(state, 2) == notice::feature_level_too_low(2, 1, Names{}, Names{}));
  state.feature_level = 2;
  CHECK_FALSE(upgrade_blocker(state, 2));
}

}  // namespace upgrade_test
