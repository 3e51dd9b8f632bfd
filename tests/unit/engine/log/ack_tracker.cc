#include "clusterd/engine/log/ack_tracker.h"

#include "clusterd/engine/log/digest_checker.h"
#include "clusterd/notices/replica.h"
#include "tests/support/component_bench.h"

namespace ack_tracker_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// Entry 1 has been applied, and n1 and n2 have acknowledged it.
struct AckBench : ComponentBench {
  static constexpr LogIndex kEntry{1};
  AckTracker acks{now()};

  AckBench() {
    cluster.state().position.index = kEntry;
    acks.on_applied(*this, Tick{});
    for (const NodeId id : {n1, n2}) CHECK_FALSE(acks.on(*this, id, Ack{kEntry}));
  }
};

struct DigestBench : ComponentBench {
  DigestChecker digests;

  void report(NodeId sender, std::uint64_t digest) {
    digests.on(*this, sender, Ack{{}, {}, LogIndex(64), Digest(digest)});
  }
};

}  // namespace

TEST_CASE_METHOD(AckBench,
                 "ack tracker: an entry needs the Ack of every member in this view (R1)") {
  CHECK_FALSE(acks.all_applied(index().synced, kEntry));
  CHECK(acks.on(*this, n3, Ack{kEntry}));
  CHECK(acks.all_applied(index().synced, kEntry));
  CHECK_FALSE(acks.all_durable(index().synced, kEntry));
  acks.reset();
  CHECK_FALSE(acks.all_applied(index().synced, kEntry));
}

TEST_CASE_METHOD(AckBench, "ack tracker: a silent member is demoted after the timeout (R13)") {
  next_step(timers().ack_timeout - 1ms);
  acks.demote_laggards(*this);
  CHECK(none<Demote>());
  next_step(1ms);
  acks.demote_laggards(*this);
  CHECK(only<Demote>().node == n3);
}

TEST_CASE_METHOD(AckBench, "ack tracker: a change of thousands of VMs gets more time (R13)") {
  ChangeConfiguration change;
  for (int i = 10'000; i < 14'000; ++i) change.upsert.vms.emplace(std::to_string(i), {});
  acks.on_applied(*this, change);
  next_step(timers().ack_timeout + 2s - 1ms);
  acks.demote_laggards(*this);
  CHECK(none<Demote>());
  next_step(1ms);
  acks.demote_laggards(*this);
  CHECK(only<Demote>().node == n3);
}

TEST_CASE_METHOD(AckBench, "ack tracker: a timeout does not always demote a member (R13, R14)") {
  next_step(10s);
  SECTION("this daemon was stalled") {
    reset_deadline(now() - 8s);
  }
  SECTION("the others are no majority") {
    cluster.lose("n2");
  }
  acks.on_drained(*this);
  acks.demote_laggards(*this);
  CHECK(none<Demote>());
}

TEST_CASE_METHOD(DigestBench,
                 "digest checker: a member that differs from the majority is demoted (R29)") {
  report(n1, 7);
  report(n3, 8);
  CHECK(none<Demote>());
  report(n2, 7);
  CHECK(only<Demote>().node == n3);
  CHECK_FALSE(digests.has_diverged());
}

TEST_CASE_METHOD(DigestBench,
                 "digest checker: a diverged daemon keeps its state for analysis and exits") {
  report(n1, 8);
  report(n2, 7);
  report(n3, 7);
  CHECK(digests.has_diverged());
  digests.exit_if_diverged(*this);
  CHECK(none<Exit>());
  CHECK(none<Demote>());
  next_step(2s);
  digests.exit_if_diverged(*this);
  CHECK(only<Exit>().reason == notice::exit_replica_diverged);
  CHECK(std::holds_alternative<MoveStateAside>(effects().front()));
}

}  // namespace ack_tracker_test
