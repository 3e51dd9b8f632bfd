#include "clusterd/daemon/monitors/link_rules.h"

#include <optional>
#include <set>

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/mirror_records.h"

namespace link_rules_test {

using namespace clusterd;
using corosync::LinkPath;

const NodeId kSelf(1);
const NodeId kSecond(2);
const NodeId kThird(3);
constexpr Duration kBrief{2000};
constexpr Duration kRingChange{9000};

// Three nodes with two links each. This node, n1, has two VMs and knows of a faulty link.
struct Bench {
  Bench() {
    cluster.node("n1").node("n2").node("n3");
    cluster.vm("a", {.on = "n1"}).vm("b", {.on = "n1"}).vm("c", {.on = "n2"});
    cluster.state().feature_level = 4;
    for (const NodeId node : {kSelf, kSecond, kThird}) {
      links->votes[node] = 1;
      links->endpoints[{node, 0}] = links->endpoints[{node, 1}] = {};
    }
  }
  corosync::RingFacts facts(const char* node = "n1") {
    return node_daemon::ring_facts_of(cluster.state(), cluster.host(node), seen);
  }

  test::ClusterBuilder cluster;
  RingMonitor ring{kSelf, Instant()};
  std::optional<corosync::KnetLinks> links{std::in_place};
  node_daemon::RingObservation seen{.ring = ring,
                                    .links = links,
                                    .now = Instant(),
                                    .knows_of_faults = true,
                                    .ring_change = kRingChange};
};

TEST_CASE("link rules: a node may leave the ring by default") {
  Bench bench;
  CHECK(bench.facts().may_leave);
  CHECK(bench.facts().votes.size() == 3);
  CHECK(bench.facts().weighs_vms);
  bench.cluster.state().feature_level = 3;
  CHECK_FALSE(bench.facts().weighs_vms);
}

TEST_CASE("link rules: a node stays in the ring while the cluster does not allow it to leave") {
  Bench bench;
  const NodeBoot self = bench.cluster.host("n1");
  ClusterState& state = bench.cluster.state();
  SECTION("it is disarmed") {
    state.disarm.emplace();
  }
  SECTION("the setting forbids it") {
    state.config.cluster.conditions.leave_ring = false;
  }
  SECTION("the links could not be read") {
    bench.links.reset();
  }
  SECTION("the node has not joined yet") {
    state = {};
  }
  CHECK_FALSE(node_daemon::ring_facts_of(state, self, bench.seen).may_leave);
}

TEST_CASE("link rules: the guests that a fence would stop are counted, also undeclared ones") {
  Bench bench;
  CHECK(bench.facts().vms == 2);
  CHECK(bench.facts("n3").vms == 0);
  bench.cluster.node_state("n1").facts.undeclared[VmId{test::numbered_uuid(9, 1)}] = {};
  CHECK(bench.facts().vms == 3);
}

TEST_CASE("link rules: the guests are counted at every sign of trouble") {
  Bench bench;
  bench.seen.knows_of_faults = false;
  CHECK(bench.facts().vms == 0);
  SECTION("a node is unreachable") {
    bench.ring.on_silent({kThird});
  }
  SECTION("the ring is late") {
    bench.seen.now += RingMonitor::kTimeout;
  }
  CHECK(bench.facts().vms == 2);
}

TEST_CASE("link rules: a node with guests tolerates a ring change, unless a watchdog is armed") {
  Bench bench;
  CHECK(bench.facts().tolerance == kRingChange);
  CHECK(bench.facts("n3").tolerance == kBrief);
  bench.cluster.node_state("n2").watchdog.emplace().armed = true;
  CHECK(bench.facts().tolerance == kBrief);
}

TEST_CASE("link rules: the only current copy of a mirror and unwritable members are reported") {
  Bench bench;
  Mirror& mirror = test::add_mirror(bench.cluster, "disk", "n1", "n2", "a");
  CHECK_FALSE(bench.facts().has_only_copy);
  test::make_stale(mirror, kSecond, bench.cluster.state().time);
  bench.cluster.state().view.voters.at(kThird).phase = MemberPhase::unwritable;
  CHECK(bench.facts().has_only_copy);
  CHECK(bench.facts().unwritable == FlatSet<NodeId>{kThird});
}

TEST_CASE("link rules: only the links that the remedy names are blocked") {
  const Bench bench;
  const auto blocked = [&](const corosync::LinkRemedy& remedy) {
    return node_daemon::links_to_block(*bench.links, remedy, kSelf);
  };
  using Paths = std::set<LinkPath>;
  CHECK(blocked({.mtu = 1400}).empty());
  CHECK(blocked({.replaced = {{kSecond, 1}}}) == Paths{{kSecond, 1}});
  CHECK(blocked({.excluded = {kThird}}) == Paths{{kThird, 0}, {kThird, 1}});
  CHECK(blocked({.leave = true}) == Paths{{kSecond, 0}, {kSecond, 1}, {kThird, 0}, {kThird, 1}});
}

}  // namespace link_rules_test
