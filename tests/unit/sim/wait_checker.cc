// Negative controls of the checker for needless waits (L5).
#include "tests/sim/wait_checker.h"

#include "tests/sim/cluster.h"
#include "tests/support/catch.h"

namespace wait_checker_test {

using namespace clusterd;
using namespace clusterd::sim;
using std::chrono::seconds;

TEST_CASE("wait checker: L5 catches a VM that waits for a host which is evidently off") {
  SimOptions options{.nodes = 3, .vms = 1};
  options.adjust = [](Declarations& all) { all.cluster->confirm_power_off = false; };
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap().empty());
  cluster.run_for(seconds(10));
  const bool responds = GENERATE(true, false);
  cluster.device(1).responds = responds;
  cluster.shut_down(1, false);
  cluster.run_for(seconds(50));
  REQUIRE(cluster.violated() == responds);
  if (responds) CHECK(cluster.checkers().violation()->rule == "L5");
}

TEST_CASE("wait checker: L5 catches a back-off that outlives its cause") {
  SimCluster cluster({.nodes = 3, .vms = 1});
  REQUIRE(cluster.bootstrap().empty());
  const NodeId node(2);
  ClusterState state = cluster.node(1).state();
  VmState& vm = state.vms.at(vm_id(1));
  vm.holders.clear();
  vm.failures.starts.since = state.time;
  vm.failures.starts.nodes[node] = {.error = StartError::storage_unavailable,
                                    .incarnation = state.view.voters.at(node).incarnation,
                                    .at = state.time,
                                    .retry_at = state.time + seconds(60)};
  vm.readiness.needs = Digest(1);
  vm.readiness.unready.insert_or_assign(node, {{Digest(1), CheckCause::missing}});
  WaitChecker checker(cluster);
  CHECK_FALSE(checker.check_retries(state, state.time));
  vm.readiness.unready.insert_or_assign(node, {{Digest(1), CheckCause::storage_unproven}});
  CHECK(checker.check_retries(state, state.time));
}

}  // namespace wait_checker_test
