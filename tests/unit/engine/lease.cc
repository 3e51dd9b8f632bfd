// Who renews whose lease, and from when a silent host's watchdog is waited for (R20).
#include "clusterd/engine/lease.h"

#include <catch2/catch.hpp>

#include "tests/support/cluster_builder.h"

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
const Host kSelf{n1, {numbered_uuid(2, 1)}};
const Host kOther{n2, {numbered_uuid(2, 2)}};

Instant at(std::int64_t ms) {
  return Instant(Duration(ms));
}

// Its sender has heard this ping of ours.
Ping answer(std::uint64_t sent, BootId boot = kSelf.boot) {
  return {kOther.boot, 1, {{n1, {boot, sent}}}};
}

}  // namespace

TEST_CASE(
    "lease: renewed by half of the nodes, from when the ping was sent that all of them heard") {
  LeaseTracker lease;
  lease.sent = 900;
  lease.nodes = 5;
  lease.hear(n2, answer(500), kSelf, at(600));
  CHECK_FALSE(lease.renewed(kFive));
  lease.hear(n3, answer(800), kSelf, at(810));
  CHECK(lease.renewed(kFive) == at(500));
  lease.hear(n4, answer(700), kSelf, at(820));
  CHECK(lease.renewed(kFive) == at(700));
  SECTION("an older answer that comes late changes nothing") {
    lease.hear(n3, answer(400), kSelf, at(900));
    CHECK(lease.renewed(kFive) == at(700));
  }
  SECTION("of six three are enough, of seven four are needed, this host included") {
    lease.nodes = 6;
    CHECK(lease.renewed(kFive) == at(700));
    lease.nodes = 7;
    CHECK(lease.renewed(kFive) == at(500));
  }
  SECTION("who is no node any more has no word") {
    lease.nodes = 3;
    CHECK(lease.renewed({{n1, 1}, {n2, 1}, {n5, 1}}) == at(500));
    CHECK_FALSE(lease.renewed({{n1, 1}, {n5, 1}}));
  }
}

TEST_CASE("lease: answers to another boot, or to what was never sent, are none") {
  LeaseTracker lease;
  lease.sent = 100;
  lease.nodes = 5;
  lease.hear(n2, answer(90, kOther.boot), kSelf, at(100));
  lease.hear(n3, answer(101), kSelf, at(100));
  CHECK(lease.answered.empty());
}

TEST_CASE("lease: alone nobody renews his own") {
  LeaseTracker lease;
  lease.sent = 100;
  lease.nodes = 5;
  lease.nodes = 1;
  CHECK_FALSE(lease.renewed({{n1, 1}}));
  lease.nodes = 5;
  CHECK_FALSE(lease.renewed(kFive));
}

TEST_CASE("lease: silence is counted from the first look at the clock after the last ping") {
  LeaseTracker lease;
  CHECK(lease.silent_since(kOther, at(50)) == at(50));  // this daemon has never heard it
  lease.hear(n2, answer(0), kSelf, at(1000));
  CHECK_FALSE(lease.silent_since(kOther, at(50)));
  lease.look_at_clock(at(1000));  // the same look
  CHECK_FALSE(lease.silent_since(kOther, at(50)));
  lease.look_at_clock(at(1700));
  lease.look_at_clock(at(2500));
  CHECK(lease.silent_since(kOther, at(50)) == at(1700));
  // Another boot of it may have been heard until this one was.
  CHECK(lease.silent_since({n2, {numbered_uuid(2, 9)}}, at(50)) == at(1000));
}

TEST_CASE("lease: who says that a host is dead, and who keeps it alive, have a node in common") {
  for (std::uint32_t theirs = 3; theirs <= 9; ++theirs) {
    for (std::uint32_t ours = 3; ours <= 9; ++ours) {
      ClusterBuilder builder;
      for (std::uint32_t n = 1; n <= ours; ++n) builder.node("n" + std::to_string(n));
      ClusterState state = builder.lose("n1").build();
      WatchdogWord word;
      word.nodes = theirs;
      state.nodes.at(n1).watchdog = word;
      FlatSet<NodeId>& witnesses = state.nodes.at(n1).loss->outlasted_by;
      while (witnesses.size() < ours - 1 && !is_outlasted(state, n1)) {
        witnesses.insert(NodeId(static_cast<std::uint32_t>(witnesses.size()) + 2));
      }
      if (!is_outlasted(state, n1)) continue;
      // The other nodes that either side knows of, and those that the host needs of them.
      const std::size_t others = std::max(ours, theirs) - 1;
      CAPTURE(theirs, ours, witnesses.size());
      CHECK(witnesses.size() + (theirs - 1) / 2 > others);
      CHECK(2 * witnesses.size() > ours);
    }
  }
}

TEST_CASE("lease: a watchdog is waited for only for the lost boot, and only if it is trusted") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").node("n3").lose("n1");
  const Host lost = cluster.host("n1");
  ClusterState& state = cluster.state();
  state.nodes.at(n1).watchdog = WatchdogWord{.boot = lost.boot, .armed = true, .unsafe = "soft"};
  CHECK(no_lease(state, lost) == "soft (fencing.allow_unsafe_watchdog)");
  state.config.cluster.watchdog.allow_unsafe = true;
  CHECK(no_lease(state, lost).empty());
  CHECK(no_lease(state, {n1, kOther.boot}) == "the target is not lost");
  CHECK(watchdog_wait(state, n2, state.time).empty());
}

TEST_CASE("lease: no watchdog guards a host that can have no VM") {
  ClusterBuilder cluster = ClusterBuilder().node("n1");
  cluster.state().config.cluster.on_quorum_loss = OnQuorumLoss::self_fence;
  CHECK_FALSE(is_guarded(cluster.state(), n1));
  CHECK(is_guarded(cluster.vm("web").state(), n1));
  cluster.state().config.nodes.clear();
  CHECK_FALSE(is_guarded(cluster.state(), n1));
}
