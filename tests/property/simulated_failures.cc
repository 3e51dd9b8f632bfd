// Compares the reported reserve and what-if with the behaviour of a simulated cluster.
#include <algorithm>
#include <bit>

#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/engine/whatif/forecast.h"
#include "tests/sim/cluster.h"
#include "tests/support/catch.h"

namespace simulated_failures_test {

using namespace clusterd;
using namespace clusterd::sim;
using std::chrono::seconds;

namespace {

struct Setup {
  std::string name;
  std::uint32_t nodes;
  std::uint32_t tolerated;
  LimitCause cause;
  std::function<void(SimOptions&)> configure = [](SimOptions&) {};
  std::function<void(SimCluster&)> prepare = [](SimCluster&) {};
};

void lms(SimOptions& options) {
  options.network.device_votes = options.nodes - 1;
  options.network.wait_for_all = true;
}

void no_min_healthy(SimOptions& options) {
  options.adjust = [](Declarations& all) { all.cluster->min_healthy_percent = 0; };
}

std::vector<Setup> vote_setups() {
  using enum LimitCause;
  return {
      {"three nodes", 3, 1, too_few_votes},
      {"four nodes", 4, 1, too_few_votes},
      {"two nodes", 2, 0, too_few_votes},
      {"two_node", 2, 1, no_placement,
       [](SimOptions& o) { o.network.two_node = o.network.wait_for_all = true; }},
      {"two_node without wait_for_all", 2, 0, too_few_daemons,
       [](SimOptions& o) { o.network.two_node = true; }},
      {"unequal votes", 3, 0, too_few_votes, [](SimOptions& o) { o.network.votes[NodeId(2)] = 2; }},
      {"expected_votes", 3, 0, too_few_votes, [](SimOptions& o) { o.network.expected_votes = 5; }},
      {"a device with one vote", 4, 2, too_few_votes,
       [](SimOptions& o) { o.network.device_votes = 1; }},
      {"a disconnected device", 4, 1, too_few_votes,
       [](SimOptions& o) { o.network.device_votes = 1; },
       [](SimCluster& c) { c.network().set_qdevice_reachable(false); }},
      {"lms", 3, 2, no_placement, [](SimOptions& o) { lms(o), no_min_healthy(o); }},
      {"a node without its daemon", 5, 1, too_few_daemons, [](SimOptions&) {},
       [](SimCluster& c) { c.node(5).kill_daemon(true); }},
      {"a dead node", 3, 0, too_few_votes, [](SimOptions&) {},
       [](SimCluster& c) { c.power_cut(3); }},
  };
}

std::vector<Setup> fencing_setups() {
  using enum LimitCause;
  const auto watchdogs_only = [](SimOptions& o) {
    o.network.device_votes = 1;
    o.lease = Duration(5000);
    o.adjust = [](Declarations& all) {
      all.fence_devices.clear();
      for (auto& [name, node] : all.nodes) node.fencing.clear();
    };
  };
  return {
      {"no fence device", 3, 0, no_fence_method,
       [](SimOptions& o) { o.adjust = [](Declarations& all) { all.nodes["n2"].fencing = {}; }; }},
      {"min_healthy", 3, 1, min_healthy, lms},
      {"max_per_hour", 5, 1, max_fences_per_hour, [](SimOptions& o) { o.max_fences_per_hour = 1; }},
      {"watchdogs only", 4, 1, watchdog_majority, watchdogs_only},
      {"a lease that the last node cannot renew", 3, 1, watchdog_lease,
       [](SimOptions& o) { lms(o), no_min_healthy(o), o.lease = Duration(5000); }},
  };
}

std::unique_ptr<SimCluster> start(const Setup& setup) {
  SimOptions options;
  options.nodes = options.vms = setup.nodes;
  options.backups = options.reserve = 0;
  options.vm_size = {1ULL << 30, 1};
  setup.configure(options);
  options.adjust = [first = options.adjust](Declarations& all) {
    if (first) first(all);
    all.cluster->after_fence = AfterFence::stay_off;
  };
  auto cluster = std::make_unique<SimCluster>(options);
  REQUIRE(cluster->bootstrap() == "");
  setup.prepare(*cluster);
  cluster->run_for(seconds(30));
  REQUIRE(cluster->all_run());
  return cluster;
}

// Fails the hosts of `down`. Returns whether every VM runs elsewhere two minutes later, and
// requires that what-if predicted it. A forecast assumes the worst failure. For a limit of fencing
// that is a host which hangs, because one that is found off needs no fence (R18).
bool recovers(const Setup& setup, const FlatSet<NodeId>& down) {
  const auto cluster = start(setup);
  const ClusterState& state = cluster->node(1).state();
  const bool predicted = forecast_failure(state, down, state.time).feasible;
  const bool hangs =
      setup.cause == LimitCause::min_healthy || setup.cause == LimitCause::max_fences_per_hour;
  for (const NodeId id : down) hangs ? cluster->node(id).freeze() : cluster->power_cut(id.value);
  cluster->run_for(seconds(120));
  REQUIRE_FALSE(cluster->violated());
  const bool recovered = cluster->all_run() && std::ranges::all_of(down, [&](NodeId id) {
                           return cluster->vms_of(id.value).empty();
                         });
  CHECK(recovered == predicted);
  return recovered;
}

void check(const Setup& setup) {
  INFO(setup.name);
  const ClusterState state = start(setup)->node(1).state();
  const Tolerance reported =
      tolerance_of(FailureModel(state, state.time), reserve_of(state, state.time));
  CHECK(reported.tolerated == setup.tolerated);
  CHECK(names_of(reported.limit.cause).cause == names_of(setup.cause).cause);
  for (std::uint32_t bits = 1; bits < 1U << setup.nodes; ++bits) {
    if (static_cast<std::uint32_t>(std::popcount(bits)) > reported.tolerated) continue;
    FlatSet<NodeId> down;
    for (std::uint32_t i = 0; i < setup.nodes; ++i) {
      if ((bits >> i & 1U) != 0) down.insert(NodeId(i + 1));
    }
    CAPTURE(bits);
    CHECK(recovers(setup, down));
  }
  REQUIRE(reported.down.size() == reported.tolerated + 1);
  CHECK_FALSE(recovers(setup, reported.down));
}

}  // namespace

TEST_CASE("simulated failures: the reported number is recovered, and quorum prevents one more") {
  for (const Setup& setup : vote_setups()) check(setup);
}

TEST_CASE("simulated failures: the reported number is recovered, and fencing prevents one more") {
  for (const Setup& setup : fencing_setups()) check(setup);
}

}  // namespace simulated_failures_test
