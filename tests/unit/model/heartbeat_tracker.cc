// What the heartbeats on one shared storage prove (R26).
#include "clusterd/model/cluster/heartbeat_tracker.h"

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace heartbeat_tracker_test {

using namespace clusterd;
using clusterd::test::numbered_uuid;

namespace {

constexpr NodeId n2{2};
constexpr NodeId n3{3};
const BootId kBoot{numbered_uuid(4, 1)};
const BootId kNextBoot{numbered_uuid(4, 2)};

Instant at(std::int64_t ms) {
  return Instant(Duration(ms));
}

// A tracker that watches n2 from time 0. Each poll() advances the time by one second.
struct Bench {
  HeartbeatTracker watch{at(0)};
  std::int64_t now = 0;

  explicit Bench(Presence presence = Presence::absent) { watch_as(presence); }

  void watch_as(Presence presence, BootId boot = kBoot) {
    watch.watch({{n2, {boot, presence}}}, at(now));
  }
  void poll(std::uint64_t beat, BootId boot = kBoot) {
    now += 1000;
    watch.record_poll({{n2, {boot, beat}}}, at(now), at(now));
  }
  // Returns whether n2 writes heartbeats, or nullopt if that is unknown.
  [[nodiscard]] std::optional<bool> beats() const {
    const auto seen = watch.observation(at(now));
    if (!seen || !seen->peers.contains(n2)) return std::nullopt;
    return seen->peers.at(n2).writing;
  }
};

}  // namespace

TEST_CASE("heartbeat tracker: only a second new heartbeat proves that the node is alive") {
  Bench bench;
  bench.poll(10);
  CHECK_FALSE(bench.beats());
  bench.poll(11);
  CHECK_FALSE(bench.beats());
  bench.poll(11);
  CHECK_FALSE(bench.beats());
  bench.poll(12);
  CHECK(bench.beats() == true);
}

TEST_CASE("heartbeat tracker: an unchanged heartbeat becomes stale") {
  Bench bench;
  for (std::uint64_t beat = 1; beat <= 3; ++beat) bench.poll(beat);
  for (int i = 0; i < 9; ++i) bench.poll(3);
  CHECK(bench.beats() == true);
  bench.poll(3);
  CHECK(bench.beats() == false);
}

TEST_CASE("heartbeat tracker: older heartbeats and those of another boot are ignored") {
  Bench bench;
  bench.poll(10);
  for (const std::uint64_t beat : {9, 8, 7, 10}) bench.poll(beat);
  for (const std::uint64_t beat : {20, 21, 22, 23, 24, 25}) bench.poll(beat, kNextBoot);
  CHECK(bench.beats() == false);
}

TEST_CASE("heartbeat tracker: observations are discarded when the node is lost or dead") {
  Bench bench(Presence::in_ring);
  for (std::uint64_t beat = 1; beat <= 3; ++beat) bench.poll(beat);
  CHECK(bench.beats() == true);
  const Presence next = GENERATE(Presence::absent, Presence::dead);
  bench.watch_as(next);
  CHECK_FALSE(bench.beats());
  // A poll that started before the change is ignored too.
  bench.watch.record_poll({{n2, {kBoot, 4}}}, at(bench.now - 1), at(bench.now));
  bench.poll(5);
  bench.poll(6);
  CHECK_FALSE(bench.beats());
  bench.poll(7);
  CHECK(bench.beats() == true);
  CHECK(bench.watch.observation(at(bench.now))->peers.at(n2).peer.presence == next);
}

TEST_CASE("heartbeat tracker: a storage that does not respond is lost and yields no peers") {
  Bench bench;
  bench.poll(1);
  CHECK_FALSE(bench.watch.observation(at(bench.now + 9999))->lost);
  const auto silent = bench.watch.observation(at(bench.now + 10000));
  CHECK(silent->lost);
  CHECK_FALSE(silent->problem.empty());
  CHECK(silent->peers.empty());
  SECTION("the error of a failed poll is reported") {
    bench.watch.fail(PollFailure::io_error, "input/output error");
    CHECK_FALSE(bench.watch.observation(at(bench.now))->lost);
    CHECK(bench.watch.observation(at(bench.now + 10000))->problem == "input/output error");
  }
  SECTION("after an outage, no peer counts as stale") {
    bench.now += 60000;
    bench.poll(1);
    const auto back = bench.watch.observation(at(bench.now));
    CHECK_FALSE(back->lost);
    CHECK(back->problem.empty());
    CHECK(back->peers.empty());
  }
}

TEST_CASE("heartbeat tracker: a storage that is unusable for heartbeats is not lost") {
  HeartbeatTracker watch(at(0));
  watch.fail(PollFailure::unusable, "it belongs to another cluster");
  CHECK_FALSE(watch.observation(at(9999)));
  const auto unfit = watch.observation(at(10000));
  REQUIRE(unfit);
  CHECK_FALSE(unfit->lost);
  CHECK(unfit->problem == "it belongs to another cluster");
}

TEST_CASE("heartbeat tracker: a peer is stale only if this node has written long after it") {
  Bench bench(Presence::in_ring);
  for (std::uint64_t beat = 1; beat <= 3; ++beat) bench.poll(beat);
  bench.poll(3);
  bench.now += 9500;
  CHECK(bench.beats() == true);
}

TEST_CASE("heartbeat tracker: the absence of the writer does not hide a storage that hangs") {
  HeartbeatTracker watch(at(0));
  watch.fail(PollFailure::unusable, "clusterd-heartbeat cannot be reached");
  watch.restart(at(20000));
  CHECK_FALSE(watch.observation(at(29999)));
  CHECK(watch.observation(at(30000)).value().lost);
}

TEST_CASE("heartbeat tracker: a peer that is no longer watched is not reported") {
  Bench bench;
  for (std::uint64_t beat = 1; beat <= 3; ++beat) bench.poll(beat);
  bench.watch.watch({{n3, {kBoot, Presence::in_ring}}}, at(bench.now));
  bench.poll(4);
  CHECK_FALSE(bench.beats());
}

TEST_CASE("heartbeats: replayed heartbeats do not make a lost node appear alive") {
  Bench bench(Presence::in_ring);
  bench.poll(9);
  bench.watch_as(Presence::absent);
  for (const std::uint64_t beat : {5, 6, 7, 8, 9}) bench.poll(beat);
  CHECK(bench.beats() != true);
  bench.poll(10);
  bench.poll(11);
  CHECK(bench.beats() == true);
}

}  // namespace heartbeat_tracker_test
