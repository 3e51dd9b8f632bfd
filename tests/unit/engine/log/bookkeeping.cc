// The time, the digest chain and the history that apply() maintains for every entry.

#include "clusterd/engine/log/apply.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace bookkeeping_test {

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("apply: the history drops its oldest events and never reuses a number") {
  ClusterState state = ClusterBuilder().node("n1").node("n2").vm("v1").build();
  Message message;
  message.epoch = state.position.epoch;
  message.incarnation = state.view.voters.at(NodeId(1)).incarnation;
  message.body = VmCommandEntry{state.vms.begin()->first, VmCommandKind::manage, 1};
  for (std::size_t i = 0; i < kHistoryLimit + 500; ++i) {
    const std::uint64_t next = state.next_event;
    REQUIRE_FALSE(apply(state, {NodeId(1), message, Digest(i)}).rejection);
    REQUIRE(state.next_event == next + 1);
    REQUIRE(state.history.rbegin()->first == next);
  }
  CHECK(state.history.size() == kHistoryLimit);
  CHECK(state.history.begin()->first == 501);
}

TEST_CASE("apply: cluster time never goes back and advances by at most a minute") {
  ClusterState state = ClusterBuilder().node("n1").build();
  const ClusterTime before = state.time;
  Message message{state.position.epoch, Incarnation(1), ClusterTime{0}, Tick{}};
  apply(state, {NodeId(1), message, Digest(1)});
  CHECK(state.time == before);
  message.stamp = before + Duration(86400000);
  apply(state, {NodeId(1), message, Digest(1)});
  CHECK(state.time == before + Duration(60000));
}

TEST_CASE("apply: equal logs give equal states, and different logs give different chains") {
  ClusterState a = ClusterBuilder().node("n1").node("n2").vm("web", {.on = "n1"}).build();
  ClusterState b = a;
  const Message message{a.position.epoch, Incarnation(1), a.time + Duration(10), Tick{}};
  apply(a, {NodeId(1), message, Digest(1)});
  apply(b, {NodeId(1), message, Digest(1)});
  CHECK(a == b);
  apply(a, {NodeId(1), message, Digest(1)});
  apply(b, {NodeId(1), message, Digest(2)});
  CHECK(a.position.index == b.position.index);
  CHECK(a.position.chain != b.position.chain);
}

}  // namespace bookkeeping_test
