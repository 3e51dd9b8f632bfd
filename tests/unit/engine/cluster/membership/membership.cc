// Which member may install a view, and when an InstallView is valid (R8 to R10).
#include "clusterd/engine/cluster/membership/membership.h"

#include "clusterd/engine/log/apply.h"
#include "clusterd/notices/membership.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace membership_test {

using namespace clusterd;
using clusterd::test::numbered_uuid;

namespace {

constexpr NodeId n1{1};
constexpr NodeId n2{2};
constexpr NodeId n3{3};

// A view of three nodes. add_hello() delivers the Hello of a node with an intact state.
struct View {
  ViewChanged view;
  Hellos hellos;
  ClusterState state;

  View() {
    view.quorum.quorate = true;
    for (const NodeId id : {n1, n2, n3}) {
      view.members.push_back({id, 100 + id.value});
      view.ring.insert(id);
      view.quorum.names[id] = "n" + std::to_string(id.value);
      view.quorum.votes[id] = 1;
    }
  }
  Hello& add_hello(NodeId id, Epoch epoch, LogIndex index) {
    ReceivedHello& received = hellos[id];
    received.incarnation = Incarnation(id.value);
    Hello& hello = received.hello;
    hello.name = "n" + std::to_string(id.value);
    hello.machine.uuid = numbered_uuid(1, id.value);
    hello.boot.uuid = numbered_uuid(2, id.value);
    hello.cluster.uuid = numbered_uuid(3, 1);
    hello.condition = StoreCondition::intact;
    hello.accepted = true;
    hello.position.epoch = epoch;
    hello.position.index = index;
    return hello;
  }
  [[nodiscard]] InstallView built(NodeId by) const {
    return build_install_view(by, view, hellos, state, ClusterTime{});
  }
  [[nodiscard]] std::optional<Notice> check(NodeId by, const InstallView& install) const {
    return check_install_view(by, install, view, hellos);
  }
};

}  // namespace

TEST_CASE("membership: members with an equal state are synced, and the others join") {
  View view;
  view.add_hello(n1, Epoch(5), LogIndex(10));
  view.add_hello(n2, Epoch(5), LogIndex(10));
  view.add_hello(n3, Epoch(5), LogIndex(9));
  const InstallView install = view.built(n1);
  CHECK(install.members.at(n1).phase == MemberPhase::synced);
  CHECK(install.members.at(n2).phase == MemberPhase::synced);
  CHECK(install.members.at(n3).phase == MemberPhase::joining);
  CHECK(install.trusted);
  CHECK_FALSE(view.check(n1, install));
}

TEST_CASE("membership: a member with the same position but another history is not synced") {
  View view;
  view.add_hello(n1, Epoch(5), LogIndex(10)).position.chain = Digest(1);
  view.add_hello(n2, Epoch(5), LogIndex(10)).position.chain = Digest(2);
  CHECK(view.built(n1).members.at(n2).phase == MemberPhase::joining);
}

TEST_CASE("membership: a committed history ranks above a longer one") {
  View view;
  view.add_hello(n1, Epoch(9), LogIndex(90));
  view.add_hello(n2, Epoch(6), LogIndex(10)).position.committed = Epoch(6);
  view.add_hello(n3, Epoch(9), LogIndex(91)).condition = StoreCondition::state_lost;
  CHECK(view_candidates(view.hellos) == std::vector<NodeId>{n2, n1});
}

TEST_CASE("membership: an InstallView is built before the Hello of n3 arrives") {
  View view;
  view.add_hello(n1, Epoch(5), LogIndex(10));
  view.add_hello(n2, Epoch(5), LogIndex(10));
  const InstallView early = view.built(n1);
  REQUIRE(early.members.at(n3).boot == BootId{});
  SECTION("it is valid if no Hello arrives") {
    CHECK_FALSE(view.check(n1, early));
  }
  SECTION("it is invalid if a Hello with a better state is delivered first") {
    view.add_hello(n3, Epoch(5), LogIndex(11));
    CHECK(view.check(n1, early) == notice::view_better_state_exists);
    CHECK_FALSE(view.check(n3, view.built(n3)));
  }
  SECTION("it is valid if that state belongs to another cluster") {
    view.add_hello(n3, Epoch(6), LogIndex(11)).cluster.uuid = numbered_uuid(3, 2);
    CHECK_FALSE(view.check(n1, early));
  }
}

TEST_CASE("membership: the next epoch is greater than any that a member knows") {
  View view;
  view.add_hello(n1, Epoch(9), LogIndex(90));
  view.add_hello(n2, Epoch(6), LogIndex(10)).position.committed = Epoch(6);
  const InstallView install = view.built(n2);
  CHECK(install.epoch == Epoch(10));
  CHECK_FALSE(view.check(n2, install));
}

TEST_CASE("membership: an InstallView that contradicts the Hellos is invalid") {
  View view;
  view.add_hello(n1, Epoch(5), LogIndex(10));
  view.add_hello(n2, Epoch(5), LogIndex(9));
  view.add_hello(n3, Epoch(5), LogIndex(10));
  InstallView install = view.built(n1);
  REQUIRE_FALSE(view.check(n1, install));
  SECTION("a member is missing") {
    install.members.erase(n3);
  }
  SECTION("an older state is marked synced") {
    install.members.at(n2).phase = MemberPhase::synced;
  }
  SECTION("a boot differs") {
    install.members.at(n3).boot.uuid = numbered_uuid(7, 7);
  }
  SECTION("a machine differs") {
    install.members.at(n3).machine.uuid = numbered_uuid(7, 7);
  }
  SECTION("an incarnation differs") {
    install.members.at(n3).incarnation = Incarnation(99);
  }
  SECTION("its epoch was already used") {
    install.epoch = Epoch(5);
  }
  CHECK(view.check(n1, install));
}

TEST_CASE("membership: trust needs a strict majority of intact states, or continuous quorum") {
  View view;
  const Hello best = view.add_hello(n1, Epoch(5), LogIndex(10));
  CHECK_FALSE(is_trusted(view.hellos, best, 3));
  SECTION("a second intact state among three nodes") {
    view.add_hello(n2, Epoch(4), LogIndex(1));
    CHECK(is_trusted(view.hellos, best, 3));
    CHECK_FALSE(is_trusted(view.hellos, best, 4));
  }
  SECTION("a second node that has lost its state") {
    view.add_hello(n2, Epoch(4), LogIndex(1)).condition = StoreCondition::state_lost;
    CHECK_FALSE(is_trusted(view.hellos, best, 3));
  }
  SECTION("a second node from another cluster, which is not synced either") {
    view.add_hello(n2, Epoch(5), LogIndex(10)).cluster.uuid = numbered_uuid(3, 2);
    CHECK_FALSE(is_trusted(view.hellos, best, 3));
    CHECK(view.built(n1).members.at(n2).phase == MemberPhase::joining);
  }
  SECTION("a member that never lost quorum") {
    view.hellos.at(n1).hello.continuously_quorate = true;
    CHECK(is_trusted(view.hellos, best, 3));
  }
  SECTION("a member that never lost quorum, but is in an older epoch") {
    Hello& other = view.add_hello(n2, Epoch(4), LogIndex(1));
    other.continuously_quorate = true;
    CHECK_FALSE(is_trusted(view.hellos, best, 5));
  }
}

TEST_CASE("membership: an accepted state that replaces an untrusted one starts cold") {
  View view;
  view.add_hello(n1, Epoch(5), LogIndex(10));
  Hello& running = view.add_hello(n2, Epoch(5), LogIndex(9));
  running.continuously_quorate = true;
  CHECK_FALSE(view.built(n1).cold_start);
  running.position.epoch = Epoch(1000000);
  running.accepted = false;
  CHECK(view.built(n1).cold_start);
}

TEST_CASE("membership: a late Hello reopens the view only if its state is better") {
  View view;
  Hello opened_by = view.add_hello(n1, Epoch(5), LogIndex(10));
  Hello late = view.add_hello(n2, Epoch(5), LogIndex(10));
  opened_by.in_last_view = late.in_last_view = true;
  CHECK_FALSE(must_reopen_view(late, opened_by, Epoch(6)));

  SECTION("its log is longer") {
    late.position.index = LogIndex(11);
    CHECK(must_reopen_view(late, opened_by, Epoch(6)));
  }
  SECTION("not if its log grew while it was untrusted") {
    late.position.index = LogIndex(11);
    late.accepted = false;
    late.last_trusted = OpId{Epoch(5), LogIndex(9)};
    CHECK_FALSE(must_reopen_view(late, opened_by, Epoch(6)));
  }
  SECTION("it was in a later committed epoch") {
    late.position.committed = Epoch(1);
    CHECK(must_reopen_view(late, opened_by, Epoch(6)));
  }
  SECTION("it has already used the epoch of the view") {
    late.position.epoch = Epoch(6);
    CHECK(must_reopen_view(late, opened_by, Epoch(6)));
  }
  SECTION("not if it has lost state") {
    late.position.epoch = Epoch(9);
    late.condition = StoreCondition::state_lost;
    CHECK_FALSE(must_reopen_view(late, opened_by, Epoch(6)));
  }
  SECTION("not if it belongs to another cluster") {
    late.position.epoch = Epoch(9);
    late.cluster.uuid = numbered_uuid(3, 2);
    CHECK_FALSE(must_reopen_view(late, opened_by, Epoch(6)));
  }
}

TEST_CASE("membership: a bootstrap needs all nodes, with blank stores and no protected VMs") {
  View view;
  for (const NodeId id : {n1, n2, n3}) {
    Hello& hello = view.add_hello(id, Epoch(0), LogIndex(0));
    hello.condition = StoreCondition::blank;
    hello.cluster = ClusterId{};
  }
  InstallView bootstrap = view.built(n1);
  bootstrap.bootstrap = Bootstrap{ClusterId{numbered_uuid(3, 1)}, "prod"};
  CHECK_FALSE(view.check(n1, bootstrap));
  CHECK(view.check(n2, view.built(n2)) == notice::view_sender_not_intact);
  Notice expected;
  SECTION("there is no quorum") {
    view.view.quorum.quorate = false;
    expected = notice::bootstrap_not_quorate();
  }
  SECTION("two nodes are missing") {
    view.hellos.erase(n2);
    view.hellos.erase(n3);
    expected = notice::bootstrap_daemons_missing(std::vector{"n2", "n3"});
  }
  SECTION("one node was in a cluster") {
    view.hellos.at(n2).hello.condition = StoreCondition::state_lost;
    expected = notice::bootstrap_state_exists("n2");
  }
  SECTION("one node has protected VMs") {
    view.hellos.at(n3).hello.has_protected_domains = true;
    expected = notice::bootstrap_protected_vms_exist("n3");
  }
  CHECK(check_bootstrap(view.view, view.hellos) == expected);
  CHECK(view.check(n1, bootstrap) == expected);
}

TEST_CASE("membership: an InstallView may rely only on Hellos that were delivered") {
  View view;
  view.add_hello(n1, Epoch(5), LogIndex(10));
  view.add_hello(n2, Epoch(5), LogIndex(10));
  InstallView install = view.built(n1);
  CHECK(view.check(n3, install) == notice::view_sender_without_hello);
  SECTION("a member without a Hello is marked synced") {
    install.members.at(n3).phase = MemberPhase::synced;
    CHECK(view.check(n1, install) == notice::view_silent_member_not_joining);
  }
  SECTION("a member without a Hello has a boot") {
    install.members.at(n3).boot.uuid = numbered_uuid(2, 3);
    CHECK(view.check(n1, install) == notice::view_hello_not_delivered);
  }
  SECTION("a member starts as demoted") {
    install.members.at(n2).phase = MemberPhase::demoted;
    CHECK(view.check(n1, install) == notice::view_member_starts_demoted);
  }
}

TEST_CASE("membership: admitting a late member keeps the phases of the others") {
  ClusterState state = test::ClusterBuilder().node("n1").node("n2").node("n3").build();
  const auto submit = [&](NodeId from, Body body) {
    const Member& sender = state.view.voters.at(from);
    Message message{state.position.epoch, sender.incarnation, state.time, std::move(body)};
    return apply(state, {from, std::move(message), Digest(1)}).rejection;
  };
  // The coordinator builds the InstallView before the Synced entry of n2 is applied.
  state.view.voters.at(n2).phase = MemberPhase::joining;
  InstallView admits;
  admits.epoch = state.position.epoch.next();
  admits.members = state.view.voters;
  admits.votes = state.view.votes;
  admits.admits_late_members = true;
  state.view.voters.at(n3) = Member{};
  REQUIRE_FALSE(submit(n2, Synced{}));
  REQUIRE_FALSE(submit(n1, admits));
  CHECK(state.view.voters.at(n2).phase == MemberPhase::synced);
  CHECK(state.view.voters.at(n3).boot == admits.members.at(n3).boot);
  CHECK(state.is_accepted());
}

TEST_CASE("membership: the feature level rises when all nodes of corosync.conf support it") {
  View view;
  view.state.feature_level = 1;
  for (const NodeId id : {n1, n2}) view.add_hello(id, Epoch(5), LogIndex(10)).feature_level = 2;
  CHECK(view.built(n1).feature_level == 1);  // n3 may be old
  view.add_hello(n3, Epoch(5), LogIndex(10)).feature_level = 1;
  CHECK(view.built(n1).feature_level == 1);
  view.add_hello(n3, Epoch(5), LogIndex(10)).feature_level = 2;
  const InstallView install = view.built(n1);
  CHECK(install.feature_level == 2);
  CHECK_FALSE(view.check(n1, install));
  SECTION("the level never falls, even if a joining member does not support it") {
    view.state.feature_level = 2;
    view.add_hello(n3, Epoch(5), LogIndex(9)).feature_level = 1;
    CHECK(view.built(n1).feature_level == 2);
    CHECK_FALSE(view.check(n1, view.built(n1)));
  }
  SECTION("a level that a synced member does not support is invalid") {
    view.add_hello(n3, Epoch(5), LogIndex(10)).feature_level = 1;
    InstallView wrong = view.built(n1);
    wrong.feature_level = 2;
    CHECK(view.check(n1, wrong) == notice::view_level_unsupported);
    wrong.members.at(n3).feature_level = 2;
    CHECK(view.check(n1, wrong) == notice::view_hello_mismatch);
  }
}

}  // namespace membership_test
