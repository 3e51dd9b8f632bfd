#include "clusterd/engine/log/view_protocol.h"

#include "clusterd/engine/log/snapshot_sender.h"
#include "clusterd/notices/membership.h"
#include "tests/support/component_bench.h"

namespace view_protocol_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// A view is forming, and the Hello of n1 has been delivered.
struct ViewBench : ComponentBench {
  ViewProtocol views{now(), false};
  Hello own;

  ViewBench() {
    own = change_view();
    receive_hello(n1);
  }
  Hello change_view() {
    next_step();
    views.on(*this, membership, StoreCondition::intact);
    return only<Hello>();
  }
  // The sender has applied `ahead` more entries than n1. Returns whether the view is reopened.
  bool receive_hello(NodeId sender, std::uint64_t ahead = 0) {
    Hello hello = own;
    hello.boot = state().nodes.at(sender).boot;
    hello.machine = state().nodes.at(sender).machine;
    hello.position.index = LogIndex(ahead);
    return views.on(*this, sender, {hello, Incarnation(sender.value)}, StoreCondition::intact);
  }
  bool install_from(NodeId sender) {
    const Body body =
        build_install_view(sender, membership, views.hellos(), state(), cluster_now());
    return views.install(*this, entry_of(sender, body));
  }
};

}  // namespace

TEST_CASE_METHOD(ViewBench, "view protocol: only the best state installs a view (R9)") {
  receive_hello(n2, 5);
  CHECK_FALSE(install_from(n1));
  CHECK(only<LogLine>().notice.contains(notice::view_better_state_exists));
  CHECK_FALSE(views.epoch());
  CHECK_FALSE(install_from(n2));
  CHECK(views.epoch());
  CHECK_FALSE(views.follows_log());
}

TEST_CASE_METHOD(ViewBench, "view protocol: a late Hello with a newer state reopens the view") {
  receive_hello(n2);
  REQUIRE(install_from(n1));
  const bool newer = GENERATE(true, false);
  CHECK(receive_hello(n3, newer ? 1 : 0) == newer);
  CHECK(views.follows_log() == !newer);
  CHECK(views.hellos().empty() == newer);
}

TEST_CASE_METHOD(ViewBench,
                 "view protocol: a joiner uses only the snapshot of the last barrier (R12)") {
  receive_hello(n2, 5);
  install_from(n2);
  for (const std::uint64_t mark : {1U, 2U}) {
    views.buffer(entry_of(n2, SnapshotBarrier{mark}));
    views.buffer(entry_of(n2, Tick{}));
  }
  CHECK_FALSE(views.on(*this, SnapshotArrived{1, state()}));
  SECTION("it arrives") {
    CHECK(views.on(*this, SnapshotArrived{2, state()}).value().size() == 1);
    CHECK(views.follows_log());
  }
  SECTION("the view has changed") {
    change_view();
    CHECK_FALSE(views.on(*this, SnapshotArrived{2, state()}));
  }
  SECTION("it records this boot as dead") {
    CHECK_FALSE(views.on(*this, SnapshotArrived{2, cluster.record_death("n1").build()}));
  }
}

TEST_CASE_METHOD(ViewBench, "view protocol: a brief loss of quorum shows in the next Hello (R10)") {
  receive_hello(n2);
  REQUIRE(install_from(n1));
  views.on_applied(*this, false);
  QuorumFacts meanwhile = membership.quorum;
  meanwhile.quorate = GENERATE(true, false);
  CHECK(views.on(*this, QuorumChanged{meanwhile}));
  CHECK(change_view().continuously_quorate == meanwhile.quorate);
}

TEST_CASE_METHOD(ComponentBench, "snapshot sender: a joiner gets one transfer at a time (R12)") {
  SnapshotSender sender;
  cluster.state().view.voters.at(n3).phase = MemberPhase::joining;
  sender.reconcile(*this);
  sender.reconcile(*this);
  const std::uint64_t first = only<SnapshotBarrier>().mark;
  next_step();
  SECTION("the transfer times out") {
    next_step(30s);
  }
  SECTION("the view changes") {
    sender.on_view_change();
  }
  sender.reconcile(*this);
  CHECK(only<SnapshotBarrier>().mark != first);
}

TEST_CASE_METHOD(ComponentBench, "snapshot sender: a transfer that moves is not repeated (R12)") {
  SnapshotSender sender;
  cluster.state().view.voters.at(n2).phase = MemberPhase::joining;
  cluster.state().view.voters.at(n3).phase = MemberPhase::joining;
  sender.reconcile(*this);
  next_step(20s);
  sender.on_progress(*this);
  cluster.state().view.voters.at(n2).phase = MemberPhase::synced;
  next_step(20s);
  sender.reconcile(*this);
  CHECK(all<SnapshotBarrier>().empty());
  next_step(10s);
  sender.reconcile(*this);
  CHECK(all<SnapshotBarrier>().size() == 1);
}

}  // namespace view_protocol_test
