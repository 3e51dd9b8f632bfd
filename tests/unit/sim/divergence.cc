// R29: a replica that diverges detects it, exits, and rejoins with the state of the others.
#include <algorithm>

#include "tests/sim/cluster.h"
#include "tests/support/catch.h"

namespace divergence_test {

using namespace clusterd;
using namespace clusterd::sim;
using std::chrono::minutes;
using std::chrono::seconds;

namespace {

std::optional<Notice> reason_of_vm1(SimCluster& cluster, std::uint32_t node) {
  return cluster.node(node).state().vms.begin()->second.failures.reason;
}

// Appends enough entries to reach the next digest comparison.
void pass_time(SimCluster& cluster) {
  for (int i = 0; i < 80; ++i) {
    ApplyConfiguration apply;
    apply.base = cluster.node(2).state().config.version;
    cluster.request(NodeId(2), apply);
  }
}

bool was_demoted(const ClusterState& state, NodeId node) {
  return std::any_of(state.history.begin(), state.history.end(), [&](const auto& event) {
    return event.second.kind == EventKind::node_demoted && event.second.node == node;
  });
}

}  // namespace

TEST_CASE("divergence: a diverged replica rejoins, whether or not it is the coordinator") {
  const std::uint32_t odd = GENERATE(1U, 3U);
  SimOptions options;
  options.nodes = 3;
  options.vms = 2;
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap().empty());
  REQUIRE(cluster.settle(minutes(2)));
  cluster.node(odd).flip_bit();
  REQUIRE(reason_of_vm1(cluster, odd) != reason_of_vm1(cluster, 2));
  pass_time(cluster);
  REQUIRE(cluster.run_until([&] { return !cluster.node(odd).flipped(); }, minutes(1)));
  REQUIRE(cluster.settle(minutes(2)));
  CHECK_FALSE(cluster.violated());
  CHECK(reason_of_vm1(cluster, odd) == reason_of_vm1(cluster, 2));
  CHECK(was_demoted(cluster.node(2).state(), NodeId(odd)));
  CHECK(cluster.all_run());
}

TEST_CASE("divergence: in a two-node cluster, the second node rejoins") {
  SimOptions options;
  options.nodes = 2;
  options.backups = 0;
  options.vms = 2;
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap().empty());
  REQUIRE(cluster.settle(minutes(2)));
  cluster.node(2).flip_bit();
  pass_time(cluster);
  REQUIRE(cluster.run_until([&] { return !cluster.node(2).flipped(); }, minutes(1)));
  REQUIRE(cluster.settle(minutes(3)));
  CHECK_FALSE(cluster.violated());
  CHECK(reason_of_vm1(cluster, 1) == reason_of_vm1(cluster, 2));
}

}  // namespace divergence_test
