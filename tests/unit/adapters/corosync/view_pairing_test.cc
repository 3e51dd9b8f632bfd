#include "clusterd/adapters/corosync/view_pairing.h"
#include "tests/support/catch.h"

namespace clusterd::view_pairing_test {
namespace {

using namespace clusterd::corosync;
using Kind = GroupChangeKind;

const GroupMember kOne{NodeId(1), 10};
const GroupMember kTwo{NodeId(2), 20};
const GroupMember kThree{NodeId(3), 30};
const RingId kFirst{1, 4};
const RingId kSecond{1, 8};
const RingId kThird{1, 12};

std::string text_of(const FlatSet<NodeId>& nodes) {
  std::string text;
  for (const NodeId node : nodes) text += std::to_string(node.value);
  return text;
}

// Records the events as text, such as "view 123/123 quorate" and "message a".
class Listener final : public GroupListener {
 public:
  void on_view(const ViewChanged& view) override {
    std::string members;
    for (const auto& member : view.members) members += std::to_string(member.node.value);
    events.push_back("view " + members + "/" + text_of(view.ring) + shown(view.quorum));
    newcomers = text_of(view.newcomers);
  }
  void on_quorum(const QuorumChanged& quorum) override {
    events.push_back("quorum" + shown(quorum.quorum));
  }
  void on_stalled() override {}
  void on_silent(const FlatSet<NodeId>&) override {}
  void on_message(GroupMember, std::string_view bytes) override {
    events.push_back("message " + std::string(bytes));
  }
  void on_lost(const std::string&) override {}
  void on_writable() override {}

  std::string newcomers;  // in the last view

  std::vector<std::string> take() { return std::exchange(events, {}); }

 private:
  static std::string shown(const QuorumFacts& facts) {
    return std::string(facts.quorate ? " quorate" : " not quorate") +
           (facts.device_votes == 0 ? "" : " device");
  }
  std::vector<std::string> events;
};

QuorumSnapshot snapshot(RingId ring, FlatSet<NodeId> nodes, bool quorate) {
  QuorumSnapshot made{ring, std::move(nodes), {}};
  made.facts.quorate = quorate;
  return made;
}

const FlatSet<NodeId> kAll{NodeId(1), NodeId(2), NodeId(3)};
const FlatSet<NodeId> kPair{NodeId(1), NodeId(2)};

using Events = std::vector<std::string>;

// Node 1 in a stable ring of three nodes, after its first view.
struct StableRing {
  StableRing() {
    pairing.group_changed({kOne, kTwo, kThree}, {}, Kind::within_ring);
    pairing.ring_changed(kFirst, kAll);
    pairing.quorum_known(snapshot(kFirst, kAll, true));
    flush();
  }
  Events flush() {
    pairing.flush(listener);
    return listener.take();
  }
  ViewPairing pairing{kOne};
  Listener listener;
};

TEST_CASE(
    "view pairing: a view whose successor waits for quorum is outdated, until quorum is lost") {
  StableRing stable;
  CHECK_FALSE(stable.pairing.outdated());
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kSecond, kPair);
  CHECK(stable.flush().empty());
  CHECK(stable.pairing.outdated());
  SECTION("the next view") {
    stable.pairing.quorum_known(snapshot(kSecond, kPair, true));
    CHECK(stable.flush() == Events{"view 12/12 quorate"});
  }
  SECTION("no quorum") {
    stable.pairing.quorum_lost();
    CHECK(stable.flush() == Events{"quorum not quorate"});
  }
  CHECK_FALSE(stable.pairing.outdated());
}

TEST_CASE("view pairing: nothing is delivered before CPG and quorum agree") {
  ViewPairing pairing(kOne);
  Listener listener;
  pairing.ring_changed(kFirst, kAll);  // may come before this process is a member
  pairing.quorum_known(snapshot(kFirst, kAll, true));
  pairing.flush(listener);
  CHECK(listener.take().empty());
  CHECK(pairing.waiting());
  pairing.group_changed({kTwo, kOne}, {}, Kind::within_ring);
  pairing.ring_changed(kFirst, kAll);  // reported twice
  pairing.message(kTwo, "a");
  pairing.flush(listener);
  CHECK(listener.take() == Events{"view 12/123 quorate", "message a"});
  CHECK_FALSE(pairing.waiting());
  CHECK(pairing.held_bytes() == 0);
}

TEST_CASE("view pairing: messages wait for the view they were delivered in") {
  StableRing stable;
  stable.pairing.message(kTwo, "old");
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kSecond, kPair);
  stable.pairing.message(kTwo, "new");
  CHECK(stable.flush() == Events{"message old"});
  CHECK(stable.pairing.waiting());
  stable.pairing.quorum_known(snapshot(kSecond, kPair, true));
  CHECK(stable.flush() == Events{"view 12/12 quorate", "message new"});
}

TEST_CASE("view pairing: the quorum data may arrive before the ring change") {
  StableRing stable;
  stable.pairing.quorum_known(snapshot(kSecond, kPair, true));
  CHECK(stable.flush().empty());
  stable.pairing.message(kThree, "last words");
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kSecond, kPair);
  CHECK(stable.flush() == Events{"message last words", "view 12/12 quorate"});
}

TEST_CASE("view pairing: a group change within a ring reuses the ring's quorum data") {
  StableRing stable;
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::within_ring);
  stable.pairing.message(kTwo, "a");
  stable.pairing.group_changed({kOne, kTwo, kThree}, {}, Kind::within_ring);
  CHECK(stable.flush() == Events{"view 12/123 quorate", "message a", "view 123/123 quorate"});
}

TEST_CASE("view pairing: early quorum data does not apply to a view of the previous ring") {
  StableRing stable;
  stable.pairing.quorum_known(snapshot(kSecond, kPair, true));
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::within_ring);
  stable.pairing.message(kTwo, "a");
  stable.pairing.ring_changed(kSecond, kPair);
  CHECK(stable.flush() == Events{"view 12/123 quorate", "message a", "view 12/12 quorate"});
}

TEST_CASE("view pairing: a loss of quorum is reported at once, and a gain only with its view") {
  StableRing stable;
  stable.pairing.quorum_lost();
  CHECK(stable.flush() == Events{"quorum not quorate"});
  stable.pairing.group_changed({kOne}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kSecond, {NodeId(1)});
  stable.pairing.quorum_known(snapshot(kThird, kAll, true));
  CHECK(stable.flush().empty());
  stable.pairing.group_changed({kOne, kTwo, kThree}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kThird, kAll);
  CHECK(stable.flush() == Events{"view 123/123 quorate"});
}

TEST_CASE("view pairing: a loss of quorum also applies to later views of an older ring") {
  StableRing stable;
  stable.pairing.quorum_lost();
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::within_ring);
  CHECK(stable.flush() == Events{"quorum not quorate", "view 12/123 not quorate"});
}

TEST_CASE("view pairing: a ring with messages but without quorum data is not quorate") {
  StableRing stable;
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kSecond, kPair);
  stable.pairing.message(kTwo, "between");
  stable.pairing.group_changed({kOne, kTwo, kThree}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kThird, kAll);
  CHECK(stable.flush() == Events{"view 12/12 not quorate", "message between"});
  stable.pairing.quorum_known(snapshot(kThird, kAll, true));
  CHECK(stable.flush() == Events{"view 123/123 quorate"});
}

TEST_CASE("view pairing: a ring without messages that quorum never confirmed is skipped") {
  StableRing stable;
  stable.pairing.group_changed({kOne, kTwo}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kSecond, kPair);
  stable.pairing.group_changed({kOne, kTwo, kThree}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kThird, kAll);
  stable.pairing.message(kTwo, "a");
  stable.pairing.quorum_known(snapshot(kThird, kAll, true));
  CHECK(stable.flush() == Events{"view 123/123 quorate", "message a"});
}

TEST_CASE("view pairing: a node that was paused gets a new view although the members are equal") {
  StableRing stable;
  stable.pairing.group_changed({kOne}, {}, Kind::with_ring);
  stable.pairing.group_changed({kOne, kTwo, kThree}, {}, Kind::with_ring);
  stable.pairing.ring_changed(kSecond, kAll);
  stable.pairing.quorum_known(snapshot(kSecond, kAll, true));
  CHECK(stable.flush() == Events{"view 123/123 quorate"});
}

TEST_CASE("view pairing: a node is a newcomer if either service reports that it was away") {
  StableRing stable;
  CHECK(stable.listener.newcomers == "23");  // there is no earlier view
  SECTION("a daemon that stops creates no newcomer") {
    stable.pairing.group_changed({kOne, kTwo}, {}, Kind::within_ring);
    stable.flush();
    CHECK(stable.listener.newcomers.empty());
  }
  SECTION("a node that remains in a smaller ring is not a newcomer") {
    stable.pairing.group_changed({kOne}, {NodeId(3)}, Kind::with_ring);  // 2 has lost its daemon
    stable.pairing.ring_changed(kSecond, kPair);
    stable.pairing.quorum_known(snapshot(kSecond, kPair, true));
    stable.flush();
    CHECK(stable.listener.newcomers.empty());
  }
  SECTION("CPG reports that all others left and joined in one change, after a pause") {
    stable.pairing.group_changed({kOne, kTwo, kThree}, {NodeId(2), NodeId(3)}, Kind::with_ring);
    stable.pairing.ring_changed(kSecond, kAll);
    stable.pairing.quorum_known(snapshot(kSecond, kAll, true));
    stable.flush();
    CHECK(stable.listener.newcomers == "23");
  }
  SECTION("quorum reports that a node without a daemon joined") {
    stable.pairing.ring_changed(kSecond, kAll);
    QuorumSnapshot reported = snapshot(kSecond, kAll, true);
    reported.joined = {NodeId(3)};
    stable.pairing.quorum_known(reported);
    stable.flush();
    CHECK(stable.listener.newcomers == "3");
  }
}

TEST_CASE("view pairing: a change of votes within a view is reported once") {
  StableRing stable;
  auto with_device = snapshot(kFirst, kAll, true);
  with_device.facts.device_votes = 1;
  stable.pairing.quorum_known(with_device);
  CHECK(stable.flush() == Events{"quorum quorate device"});
  stable.pairing.quorum_known(with_device);
  CHECK(stable.flush().empty());
}

TEST_CASE("view pairing: nothing is delivered after this process has left the group") {
  StableRing stable;
  stable.pairing.message(kTwo, "last");
  stable.pairing.group_changed({kTwo, kThree}, {}, Kind::within_ring);
  stable.pairing.message(kTwo, "not ours");
  CHECK(stable.flush() == Events{"message last"});
  CHECK(stable.pairing.gone());
}

}  // namespace
}  // namespace clusterd::view_pairing_test
