// How a lease is renewed, and when the wait for a lost node's watchdog begins (R20).
#include "clusterd/engine/cluster/watchdog/lease.h"

#include "clusterd/notices/fencing.h"
#include "clusterd/notices/watchdog.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace lease_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::numbered_uuid;

namespace {

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};
constexpr NodeId n4{4};
constexpr NodeId n5{5};
const FlatMap<NodeId, std::uint32_t> kFive = {{n1, 1}, {n2, 1}, {n3, 1}, {n4, 1}, {n5, 1}};
const NodeBoot kSelf{n1, {numbered_uuid(2, 1)}};
const NodeBoot kOther{n2, {numbered_uuid(2, 2)}};

Instant at(std::int64_t ms) {
  return Instant(Duration(ms));
}

// Returns a ping that acknowledges the ping that this node sent at `sent`.
Ping acknowledging(std::uint64_t sent, BootId boot = kSelf.boot) {
  return {kOther.boot, 1, {{n1, {boot, sent}}}};
}

}  // namespace

TEST_CASE("lease: it runs from the latest ping that half of the nodes have acknowledged") {
  LeaseTracker lease;
  lease.sent = 900;
  lease.nodes = 5;
  lease.receive(n2, acknowledging(500), kSelf, at(600));
  CHECK_FALSE(lease.renewed(kFive));
  lease.receive(n3, acknowledging(800), kSelf, at(810));
  CHECK(lease.renewed(kFive) == at(500));
  lease.receive(n4, acknowledging(700), kSelf, at(820));
  CHECK(lease.renewed(kFive) == at(700));
  SECTION("a delayed older acknowledgement changes nothing") {
    lease.receive(n3, acknowledging(400), kSelf, at(900));
    CHECK(lease.renewed(kFive) == at(700));
  }
  SECTION("three of six nodes suffice, and four of seven, including this node") {
    lease.nodes = 6;
    CHECK(lease.renewed(kFive) == at(700));
    lease.nodes = 7;
    CHECK(lease.renewed(kFive) == at(500));
  }
  SECTION("a node that was removed from the cluster does not count") {
    lease.nodes = 3;
    CHECK(lease.renewed({{n1, 1}, {n2, 1}, {n5, 1}}) == at(500));
    CHECK_FALSE(lease.renewed({{n1, 1}, {n5, 1}}));
  }
}

TEST_CASE("lease: acknowledgements for another boot or for an unsent ping are ignored") {
  LeaseTracker lease;
  lease.sent = 100;
  lease.nodes = 5;
  lease.receive(n2, acknowledging(90, kOther.boot), kSelf, at(100));
  lease.receive(n3, acknowledging(101), kSelf, at(100));
  CHECK(lease.acknowledged.empty());
}

TEST_CASE("lease: a node cannot renew its lease by itself") {
  LeaseTracker lease;
  lease.sent = 100;
  lease.nodes = 1;
  CHECK_FALSE(lease.renewed({{n1, 1}}));
  lease.nodes = 5;
  CHECK_FALSE(lease.renewed(kFive));
}

TEST_CASE("lease: silence counts from the first clock reading after the last ping") {
  LeaseTracker lease;
  CHECK(lease.silent_since(kOther, at(50)) == at(50));  // no ping since the daemon started
  lease.receive(n2, acknowledging(0), kSelf, at(1000));
  CHECK_FALSE(lease.silent_since(kOther, at(50)));
  lease.advance_clock(at(1000));  // the same clock reading
  CHECK_FALSE(lease.silent_since(kOther, at(50)));
  lease.advance_clock(at(1700));
  lease.advance_clock(at(2500));
  CHECK(lease.silent_since(kOther, at(50)) == at(1700));
  // Pings from another boot may have arrived until the first ping of this one.
  CHECK(lease.silent_since({n2, {numbered_uuid(2, 9)}}, at(50)) == at(1000));
}

TEST_CASE("lease: the nodes that confirm a death overlap those that can renew the lease") {
  for (std::uint32_t theirs = 3; theirs <= 9; ++theirs) {
    for (std::uint32_t ours = 3; ours <= 9; ++ours) {
      ClusterBuilder builder;
      for (std::uint32_t n = 1; n <= ours; ++n) builder.node("n" + std::to_string(n));
      ClusterState state = builder.lose("n1").build();
      WatchdogStatus watchdog;
      watchdog.nodes = theirs;
      state.nodes.at(n1).watchdog = watchdog;
      FlatSet<NodeId>& witnesses = state.nodes.at(n1).loss->watchdog_expired_on;
      while (witnesses.size() < ours - 1 && !is_watchdog_expiry_confirmed(state, n1)) {
        witnesses.insert(NodeId(static_cast<std::uint32_t>(witnesses.size()) + 2));
      }
      if (!is_watchdog_expiry_confirmed(state, n1)) continue;
      // The total is the larger node count of the two sides, without the lost node.
      const std::size_t others = std::max(ours, theirs) - 1;
      CAPTURE(theirs, ours, witnesses.size());
      CHECK(witnesses.size() + (theirs - 1) / 2 > others);
      CHECK(2 * witnesses.size() > ours);
    }
  }
}

TEST_CASE("lease: only a trusted watchdog of the lost boot can confirm its death") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").node("n3").lose("n1");
  const NodeBoot lost = cluster.host("n1");
  ClusterState& state = cluster.state();
  state.nodes.at(n1).watchdog = WatchdogStatus{.boot = lost.boot, .armed = true, .unsafe = "soft"};
  CHECK(watchdog_fencing_blocker(state, lost) == notice::watchdog_unsafe("soft"));
  state.config.cluster.watchdog.allow_unsafe = true;
  CHECK_FALSE(watchdog_fencing_blocker(state, lost));
  CHECK(watchdog_fencing_blocker(state, {n1, kOther.boot}) == notice::fence_target_not_lost);
  CHECK_FALSE(describe_watchdog_wait(state, n2, state.time));
}

TEST_CASE("lease: a node that cannot have a VM needs no watchdog") {
  ClusterBuilder cluster = ClusterBuilder().node("n1");
  cluster.state().config.cluster.on_quorum_loss = OnQuorumLoss::self_fence;
  CHECK_FALSE(needs_watchdog(cluster.state(), n1));
  CHECK(needs_watchdog(cluster.vm("web").state(), n1));
  cluster.state().config.nodes.clear();
  CHECK_FALSE(needs_watchdog(cluster.state(), n1));
}

TEST_CASE("lease: by default, only a chosen node of at least three needs its watchdog") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").vm("web");
  cluster.node_state("n1").facts.watchdog.chosen = true;
  CHECK_FALSE(cluster_ping_interval(cluster.state()));
  CHECK(needs_watchdog(cluster.node("n3").state(), n1));
  CHECK_FALSE(needs_watchdog(cluster.state(), n2));
  CHECK(cluster_ping_interval(cluster.state()));
  SECTION("and it does not arm while the third is absent") {
    CHECK_FALSE(needs_watchdog(cluster.record_death("n3").state(), n1));
  }
  SECTION("but it stays armed") {
    auto& watchdog = cluster.node_state("n1").watchdog.emplace();
    watchdog.boot = cluster.node_state("n1").boot;
    watchdog.armed = true;
    CHECK(needs_watchdog(cluster.lose("n3").state(), n1));
  }
}

}  // namespace lease_test
