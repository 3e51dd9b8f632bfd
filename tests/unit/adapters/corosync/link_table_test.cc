#include "clusterd/adapters/corosync/link_table.h"

#include <deque>
#include <functional>

#include "clusterd/adapters/corosync/probe_sockets.h"
#include "clusterd/base/prng.h"
#include "tests/support/catch.h"

namespace clusterd::link_table_test {
namespace {

using namespace clusterd::corosync;

constexpr Duration kRound{250};

// Nodes with two links, on a network that drops the probes for which `drops` returns true.
struct Mesh {
  std::deque<LinkTable> tables;
  RingFacts ring;
  std::function<bool(const LinkProbe&)> drops = [](const LinkProbe&) { return false; };
  std::function<int(const LinkProbe&)> delay = [](const LinkProbe&) { return 0; };  // in rounds
  std::multimap<int, LinkProbe> in_flight;  // by the round in which they arrive
  int now = 0;
  FlatSet<NodeId> without_corosync;
  FlatSet<NodeId> busy;  // daemons that skip their rounds
  std::function<void(std::uint32_t)> before_round = [](std::uint32_t) {};  // of a node
  Prng prng{GENERATE(1U, 2U, 3U)};

  explicit Mesh(std::uint32_t nodes) {
    ring.may_leave = true;
    for (std::uint32_t self = 1; self <= nodes; ++self) {
      ring.votes[NodeId(self)] = 1;
      ring.members.insert(NodeId(self));
      ring.connected.insert({{NodeId(self), 0}, {NodeId(self), 1}});
      std::map<LinkPath, std::uint32_t> paths;
      for (std::uint32_t other = 1; other <= nodes; ++other) {
        if (other != self) paths[{NodeId(other), 0}] = paths[{NodeId(other), 1}] = 1500;
      }
      tables.emplace_back(NodeId(self), 1000 * self).set_paths(paths);
    }
    run(5);
  }
  LinkTable& node(std::uint32_t number) { return tables.at(number - 1); }
  void run(int seconds) {
    for (int round = 0; round < 4 * seconds; ++round, ++now) {
      for (std::uint32_t number = 1; number <= tables.size(); ++number) {
        if (busy.contains(NodeId(number))) continue;
        std::erase_if(in_flight, [&](const auto& one) {
          if (one.first > now || one.second.to.value != number) return false;
          node(number).receive(one.second);
          return true;
        });
        ring.corosync_runs = !without_corosync.contains(NodeId(number));
        before_round(number);
        for (const LinkProbe& probe : node(number).next_round(ring, kRound)) {
          if (drops(probe)) continue;
          if (delay(probe) == 0 && !busy.contains(probe.to)) {
            node(probe.to.value).receive(probe);
          } else {
            in_flight.emplace(now + delay(probe), probe);
          }
        }
      }
    }
  }
  void lose_packets_of(std::uint32_t number) {
    drops = [this, number](const LinkProbe& p) { return touches(p, number) && prng.chance(300); };
  }
  void repair() {
    drops = [](const LinkProbe&) { return false; };
  }
  std::vector<std::uint32_t> leavers() {
    std::vector<std::uint32_t> found;
    for (std::uint32_t number = 1; number <= tables.size(); ++number) {
      if (node(number).remedy().leave) found.push_back(number);
    }
    return found;
  }
  static bool touches(const LinkProbe& probe, std::uint32_t number) {
    return probe.from.value == number || probe.to.value == number;
  }
};

using Numbers = std::vector<std::uint32_t>;
using Replaced = std::set<LinkPath>;
using Pairs = std::set<NodePair>;

NodePair pair_of(std::uint32_t a, std::uint32_t b) {
  return {NodeId(std::min(a, b)), NodeId(std::max(a, b))};
}

// A Mesh in which pairs of nodes are cut off from each other, and knet reacts at once.
struct SplitMesh : Mesh {
  Pairs cuts;
  Pairs filtered;  // only the probes are dropped
  Pairs unlinked;  // only knet is down
  std::map<std::uint32_t, std::uint32_t> vms;

  explicit SplitMesh(std::uint32_t nodes) : Mesh(nodes) {
    ring.removal = Duration(3575);
    ring.tolerance = Duration(2000);
    drops = [this](const LinkProbe& probe) {
      const NodePair pair = pair_of(probe.from.value, probe.to.value);
      return cuts.contains(pair) || filtered.contains(pair);
    };
    before_round = [this](std::uint32_t self) {
      ring.vms = vms[self];
      ring.unreachable.clear();
      for (std::uint32_t other = 1; other <= tables.size(); ++other) {
        const NodePair pair = pair_of(self, other);
        if (other != self && (cuts.contains(pair) || unlinked.contains(pair) ||
                              blocks(self, other) || blocks(other, self))) {
          ring.unreachable.insert(NodeId(other));
        }
      }
    };
  }
  bool blocks(std::uint32_t self, std::uint32_t other) {
    return node(self).remedy().leave || node(self).remedy().excluded.contains(NodeId(other));
  }
  void require_no_action(int seconds) {
    for (int second = 0; second < seconds; ++second) {
      run(1);
      for (const LinkTable& table : tables) REQUIRE(table.remedy() == LinkRemedy{});
    }
  }
};

TEST_CASE("links: one outage and a restarted daemon are no fault") {
  Mesh mesh(3);
  mesh.ring.late = true;
  mesh.drops = [](const LinkProbe& probe) { return Mesh::touches(probe, 3); };
  mesh.run(20);
  CHECK(mesh.node(1).measured().size() == 2);
  mesh.repair();
  mesh.node(2) = LinkTable(NodeId(2), 22);
  mesh.node(2).set_paths({{{NodeId(1), 0}, 1500}, {{NodeId(1), 1}, 1500}});
  for (int second = 0; second < 10; ++second) {
    mesh.run(1);
    for (const LinkTable& table : mesh.tables) CHECK(table.remedy() == LinkRemedy{});
  }
  CHECK(mesh.node(1).measured().size() == 4);
}

TEST_CASE("links: both ends give up a bad link while a sound one responds") {
  Mesh mesh(3);
  mesh.ring.late = true;
  const int fault = GENERATE(0, 1, 2);
  const auto is_dropped = [&](const LinkProbe& probe) {
    if (probe.link != 0 || probe.from.value != 3) return false;  // in one direction only
    if (fault == 0) return mesh.prng.chance(300);
    return fault == 1 ? probe.size > 1000 : probe.round / 6 % 2 == 0;
  };
  mesh.drops = is_dropped;
  mesh.run(15);
  CHECK(mesh.node(1).remedy() == LinkRemedy{{{NodeId(3), 0}}, {}});
  CHECK(mesh.node(3).remedy().replaced == Replaced{{NodeId(1), 0}, {NodeId(2), 0}});
  CHECK_FALSE(mesh.node(3).lacks_sound_links());

  mesh.ring.late = false;
  mesh.drops = [&](const LinkProbe& probe) { return probe.link == 1 || is_dropped(probe); };
  mesh.run(4);
  CHECK(mesh.node(1).remedy().replaced.empty());
  mesh.repair();
  mesh.run(10);
  CHECK_FALSE(mesh.node(1).remedy().replaced.empty());
  mesh.run(25);
  CHECK(mesh.node(1).remedy() == LinkRemedy{});
}

TEST_CASE("links: if all links drop large packets, the MTU is lowered and no node leaves") {
  Mesh mesh(5);
  mesh.ring.late = true;
  mesh.drops = [](const LinkProbe& probe) { return Mesh::touches(probe, 4) && probe.size > 986; };
  mesh.run(5);
  for (const LinkTable& table : mesh.tables) CHECK(table.remedy() == LinkRemedy{{}, 800});
  CHECK(mesh.node(4).lacks_sound_links());
  CHECK_FALSE(mesh.node(1).lacks_sound_links());
}

TEST_CASE("links: loss is measured, and is not mistaken for a size limit") {
  Mesh mesh(3);
  mesh.lose_packets_of(3);
  mesh.run(300);
  const PathQuality quality = mesh.node(1).measured().at({NodeId(3), 0});
  CHECK((quality.loss > 20 && quality.loss < 45));
  CHECK_FALSE(quality.size_limit);
  CHECK(mesh.leavers().empty());  // the ring is not disturbed
}

TEST_CASE("links: the node at fault leaves a disturbed ring, and rejoins after the repair") {
  Mesh mesh(5);
  mesh.ring.tolerance = Duration(7000);
  mesh.lose_packets_of(2);
  mesh.run(20);
  if (GENERATE(false, true)) {
    mesh.ring.late = true;
  } else {
    mesh.ring.members.erase(NodeId(3));
  }
  mesh.run(6);
  CHECK(mesh.leavers().empty());
  mesh.run(3);
  CHECK(mesh.leavers() == Numbers{2});
  mesh.run(120);
  CHECK(mesh.leavers() == Numbers{2});
  mesh.repair();
  mesh.run(40);
  CHECK(mesh.leavers().empty());
}

TEST_CASE("links: a node stays unless the others are sound and would have quorum") {
  Mesh mesh(3);
  mesh.ring.late = true;
  mesh.lose_packets_of(3);
  const auto lossy = mesh.drops;
  SECTION("another node is down") {
    mesh.drops = [&](const LinkProbe& probe) { return Mesh::touches(probe, 1) || lossy(probe); };
  }
  SECTION("the others do not reach each other") {
    mesh.drops = [&](const LinkProbe& probe) { return !Mesh::touches(probe, 3) || lossy(probe); };
  }
  SECTION("the whole network loses packets") {
    mesh.ring.late = false;
    mesh.drops = [&](const LinkProbe&) { return mesh.prng.chance(300); };
    mesh.run(20);
    mesh.ring.late = true;
  }
  SECTION("another node runs no Corosync") {
    mesh.without_corosync = {NodeId(1)};
  }
  SECTION("another node cannot write its state") {
    mesh.ring.unwritable = {NodeId(1)};
  }
  SECTION("the quorum device does not vote") {
    mesh.ring.quorum = 3;
  }
  SECTION("leaving is disabled") {
    mesh.ring.may_leave = false;
  }
  SECTION("its links have just been repaired") {
    mesh.ring.late = false;
    mesh.run(20);
    mesh.repair();
    mesh.run(4);
    mesh.ring.late = true;
  }
  for (int second = 0; second < 60; ++second) {
    mesh.run(1);
    REQUIRE(mesh.leavers().empty());
  }
}

TEST_CASE("links: of two nodes that only lack each other, one leaves") {
  Mesh mesh(5);
  mesh.drops = [&](const LinkProbe& probe) {
    return Mesh::touches(probe, 1) && Mesh::touches(probe, 2) && mesh.prng.chance(300);
  };
  mesh.run(20);
  mesh.ring.late = true;
  mesh.run(20);
  CHECK(mesh.leavers() == Numbers{2});
}

TEST_CASE("links: a sound node does not leave while the fault of another is being found") {
  Mesh mesh(5);
  mesh.ring.late = true;
  mesh.drops = [&](const LinkProbe& probe) {
    return Mesh::touches(probe, 4) && Mesh::touches(probe, 5) && mesh.prng.chance(300);
  };
  mesh.run(12);
  CHECK(mesh.leavers().empty());
  mesh.lose_packets_of(4);
  mesh.run(20);
  CHECK(mesh.leavers() == Numbers{4});
}

TEST_CASE("links: a node that was just repaired does not leave for the fault of another") {
  Mesh mesh(5);
  mesh.lose_packets_of(2);
  mesh.run(20);
  mesh.lose_packets_of(5);
  mesh.run(4);
  mesh.ring.late = true;
  mesh.run(10);
  CHECK(mesh.leavers() == Numbers{5});
}

TEST_CASE("links: a better link that knet has not connected replaces none") {
  Mesh mesh(3);
  mesh.ring.connected.erase({NodeId(3), 1});
  mesh.drops = [](const LinkProbe& probe) { return probe.link == 0 && probe.size > 1000; };
  mesh.run(10);
  CHECK(mesh.node(1).remedy() == LinkRemedy{{{NodeId(2), 0}}, 1000});
}

TEST_CASE("links: probes that the receiving host has dropped are no evidence") {
  Mesh mesh(3);
  mesh.ring.late = true;
  const bool only_large = GENERATE(false, true);
  mesh.drops = [&](const LinkProbe& probe) {
    const bool is_dropped =
        probe.to.value == 3 && (only_large ? probe.size != 0 : mesh.prng.chance(300));
    if (is_dropped) mesh.node(3).excuse_drops(probe.link);
    return is_dropped;
  };
  for (int second = 0; second < 40; ++second) {
    if (second == 30) mesh.repair();
    mesh.run(1);
    for (const LinkTable& table : mesh.tables) REQUIRE_FALSE(table.knows_of_faults());
  }
}

TEST_CASE("links: of a split pair, the node with fewer VMs leaves before Corosync chooses") {
  SplitMesh mesh(GENERATE(3U, 5U));
  const std::uint32_t loser = GENERATE(1U, 2U);
  mesh.vms = {{loser, 1}, {3 - loser, 2}};
  mesh.cuts = {pair_of(1, 2)};
  mesh.run(2);
  CHECK(mesh.leavers() == Numbers{loser});
  CHECK(mesh.blocks(3, loser));
  mesh.ring.members.erase(NodeId(loser));
  mesh.vms = {{loser, 3}};
  mesh.run(60);
  CHECK(mesh.leavers() == Numbers{loser});
  for (const LinkTable& table : mesh.tables) CHECK(table.splits() == Pairs{pair_of(1, 2)});
  mesh.cuts.clear();
  mesh.run(7);
  mesh.require_no_action(10);
  for (const LinkTable& table : mesh.tables) CHECK(table.splits().empty());
}

TEST_CASE("links: the side of a split that Corosync has dropped stays out, also without power") {
  SplitMesh mesh(3);
  mesh.vms = {{1, 5}};
  mesh.ring.members.erase(NodeId(1));
  mesh.cuts = {pair_of(1, 2)};
  mesh.run(10);
  CHECK(mesh.leavers() == Numbers{1});
  mesh.cuts.insert(pair_of(1, 3));
  mesh.run(60);
  CHECK((mesh.blocks(2, 1) && mesh.blocks(3, 1)));
  CHECK(mesh.node(3).splits() == Pairs{pair_of(1, 2)});
  SECTION("until its daemon reaches the other side") {
    mesh.cuts.clear();
  }
  SECTION("until the cluster is disarmed") {
    mesh.ring.may_leave = false;
  }
  SECTION("until the other side is lost") {
    mesh.ring.members.erase(NodeId(2));
  }
  mesh.run(7);
  mesh.require_no_action(5);
}

TEST_CASE("links: of a pair, the node with the only copy of a mirror stays") {
  SplitMesh mesh(3);
  mesh.vms = {{1, 5}, {2, 1}};
  mesh.before_round = [&, knet = mesh.before_round](std::uint32_t self) {
    knet(self);
    mesh.ring.has_only_copy = self == 2;
  };
  SECTION("they cannot reach each other") {
    mesh.cuts = {pair_of(1, 2)};
  }
  SECTION("their links lose packets") {
    mesh.drops = [&](const LinkProbe& probe) {
      return !Mesh::touches(probe, 3) && mesh.prng.chance(300);
    };
  }
  mesh.run(20);
  mesh.ring.late = true;
  mesh.run(20);
  CHECK(mesh.leavers() == Numbers{1});
}

TEST_CASE("links: of a pair that loses packets, the node without VMs leaves") {
  SplitMesh mesh(3);
  mesh.vms = {{1, 0}, {2, 1}, {3, 1}};
  mesh.drops = [&](const LinkProbe& probe) {
    return !Mesh::touches(probe, 3) && mesh.prng.chance(300);
  };
  mesh.run(20);
  mesh.ring.late = true;
  mesh.run(20);
  CHECK(mesh.leavers() == Numbers{1});
}

TEST_CASE("links: of a pair with bad links, the node with fewer VMs leaves") {
  SplitMesh mesh(3);
  mesh.ring.weighs_vms = GENERATE(true, false);
  mesh.vms = {{1, 1}, {2, 5}, {3, 1}};
  SECTION("they lose packets") {
    mesh.drops = [&](const LinkProbe& p) { return !Mesh::touches(p, 3) && mesh.prng.chance(300); };
  }
  SECTION("they are slow") {
    mesh.delay = [](const LinkProbe& probe) { return Mesh::touches(probe, 3) ? 0 : 3; };
  }
  mesh.run(20);
  mesh.ring.late = true;
  mesh.run(65);
  // An earlier daemon takes the higher id, and the two must agree.
  CHECK(mesh.leavers() == Numbers{mesh.ring.weighs_vms ? 1U : 2U});
}

TEST_CASE("links: both ends give up a slow link while a fast one responds") {
  Mesh mesh(3);
  const int rounds = GENERATE(3, 8, 20);
  mesh.delay = [&](const LinkProbe& p) { return p.link == 0 && p.from.value == 3 ? rounds : 0; };
  SECTION("the other link is sound") {}
  SECTION("the other link loses a few packets") {
    mesh.drops = [](const LinkProbe& p) {
      return p.link == 1 && p.from.value == 3 && p.size == 0 && p.round % 8 == 0 && p.round < 60;
    };
  }
  mesh.run(30);
  CHECK(mesh.node(1).measured().at({NodeId(3), 0}).slow);
  CHECK(mesh.node(1).remedy() == LinkRemedy{{{NodeId(3), 0}}, {}});
  CHECK(mesh.node(3).remedy().replaced == Replaced{{NodeId(1), 0}, {NodeId(2), 0}});
  mesh.delay = [](const LinkProbe&) { return 0; };
  mesh.run(10);
  CHECK_FALSE(mesh.node(1).remedy().replaced.empty());
  mesh.run(40);
  CHECK(mesh.node(1).remedy() == LinkRemedy{});
}

TEST_CASE("links: a busy daemon and a brief delay make no link slow") {
  Mesh mesh(3);
  const bool is_busy = GENERATE(false, true);
  for (int burst = 0; burst < 20; ++burst) {
    if (is_busy) mesh.busy = {NodeId(3)};
    if (!is_busy) mesh.delay = [&](const LinkProbe&) { return 3; };
    mesh.run(1);
    mesh.busy.clear();
    // The queue drains in the order of its packets.
    for (int rounds = is_busy ? 0 : 2; rounds >= 0; --rounds) {
      mesh.delay = [rounds](const LinkProbe&) { return rounds; };
      mesh.run(1);
    }
    for (const LinkTable& table : mesh.tables) {
      for (const auto& [path, quality] : table.measured()) REQUIRE_FALSE(quality.slow);
    }
  }
}

TEST_CASE("links: a node with slow links leaves only after a minute's stall") {
  Mesh mesh(3);
  mesh.delay = [](const LinkProbe& probe) { return Mesh::touches(probe, 2) ? 3 : 0; };
  mesh.run(120);
  mesh.ring.late = true;
  mesh.run(58);
  CHECK(mesh.leavers().empty());
  SECTION("the delay lasts") {
    mesh.run(4);
    CHECK(mesh.leavers() == Numbers{2});
    mesh.delay = [](const LinkProbe&) { return 0; };
    mesh.run(45);
  }
  SECTION("the delay ends in time") {
    mesh.delay = [](const LinkProbe&) { return 0; };
    mesh.run(10);
  }
  CHECK(mesh.leavers().empty());
}

TEST_CASE("links: no node leaves a network that is slow for all") {
  Mesh mesh(GENERATE(3U, 4U));
  mesh.ring.quorum = 2;
  mesh.ring.late = true;
  mesh.delay = [](const LinkProbe&) { return 3; };
  for (int second = 0; second < 180; ++second) {
    mesh.run(1);
    REQUIRE(mesh.leavers().empty());
  }
}

TEST_CASE("links: in a cluster of two, the node with fewer VMs ends a minute's stall") {
  SplitMesh mesh(2);
  mesh.ring.weighs_vms = true;
  mesh.vms = {{1, 1}, {2, 2}};
  mesh.ring.device_votes = GENERATE(0U, 1U);
  mesh.ring.quorum = 1 + mesh.ring.device_votes;
  if (GENERATE(false, true)) {
    mesh.lose_packets_of(1);
  } else {
    mesh.delay = [](const LinkProbe&) { return 3; };
  }
  mesh.run(30);
  mesh.ring.late = true;
  mesh.run(58);
  CHECK(mesh.leavers().empty());
  Numbers expected;
  SECTION("the other node can continue alone") {
    expected = {1};
  }
  SECTION("the other node would lack quorum") {
    ++mesh.ring.quorum;
  }
  SECTION("each has the only copy of a mirror") {
    mesh.ring.has_only_copy = true;
    mesh.run(120);  // the changed report restarts the wait of a node that is at fault
  }
  mesh.run(10);
  CHECK(mesh.leavers() == expected);
}

TEST_CASE("links: of a split into two groups, only one group leaves") {
  SplitMesh mesh(5);
  mesh.vms = {{1, 0}, {2, 1}, {4, 1}, {5, 1}};
  mesh.cuts = {pair_of(1, 4), pair_of(1, 5), pair_of(2, 4), pair_of(2, 5)};
  mesh.run(20);
  CHECK(mesh.leavers() == Numbers{1, 2});
}

TEST_CASE("links: a split that does not disturb the ring is only reported") {
  SplitMesh mesh(5);
  mesh.cuts = {pair_of(1, 3)};
  mesh.require_no_action(30);
  for (const LinkTable& table : mesh.tables) CHECK(table.splits() == Pairs{pair_of(1, 3)});
  mesh.ring.late = true;
  mesh.run(4);
  CHECK(mesh.leavers() == Numbers{3});
}

TEST_CASE("links: no node leaves while Corosync may be dropping the other side of a split") {
  SplitMesh mesh(3);
  mesh.filtered = {pair_of(1, 2)};
  mesh.run(3);
  mesh.cuts = mesh.filtered;  // knet notices it late
  mesh.require_no_action(2);
  mesh.ring.members.erase(NodeId(1));
  mesh.run(10);
  CHECK(mesh.leavers() == Numbers{1});
}

TEST_CASE("links: no node is excluded without a split that its absence would end") {
  SplitMesh mesh(3);
  mesh.vms = {{3, 5}};
  mesh.ring.late = true;
  SECTION("a node fails, and one of the others notices it first") {
    mesh.cuts = {pair_of(1, 3)};
    mesh.filtered = {pair_of(2, 3)};
  }
  SECTION("a firewall drops the probes of one host") {
    mesh.filtered = {pair_of(1, 3), pair_of(2, 3)};
  }
  SECTION("a firewall drops the probes between two hosts") {
    mesh.filtered = {pair_of(1, 3)};
  }
  SECTION("the Corosync of a node is down") {
    mesh.unlinked = {pair_of(1, 3), pair_of(2, 3)};
  }
  SECTION("one pair recovers from an outage of the network later than the others") {
    mesh.cuts = {pair_of(1, 2), pair_of(1, 3), pair_of(2, 3)};
    mesh.require_no_action(10);
    mesh.cuts = {pair_of(1, 3)};
    mesh.require_no_action(2);
    mesh.cuts.clear();
  }
  SECTION("the other side also loses packets to the rest") {
    mesh.ring.late = false;
    mesh.drops = [&, cut = mesh.drops](const LinkProbe& probe) {
      return cut(probe) || (Mesh::touches(probe, 3) && probe.round % 4 == 0);
    };
    mesh.run(2);
    mesh.cuts = {pair_of(1, 3)};
  }
  SECTION("the rest would lack quorum") {
    mesh.ring.quorum = 3;
    mesh.cuts = {pair_of(1, 3)};
  }
  SECTION("leaving is disabled") {
    mesh.ring.may_leave = false;
    mesh.cuts = {pair_of(1, 3)};
  }
  mesh.require_no_action(30);
}

TEST_CASE("links: a replayed probe is no evidence") {
  Mesh mesh(2);
  std::vector<LinkProbe> recorded;
  mesh.drops = [&](const LinkProbe& probe) {
    if (probe.to.value == 1) recorded.push_back(probe);
    return probe.to.value == 1;
  };
  mesh.run(5);
  mesh.drops = [](const LinkProbe&) { return true; };
  mesh.run(10);
  for (const LinkProbe& probe : recorded) mesh.node(1).receive(probe);
  CHECK(mesh.node(1).measured().empty());
}

TEST_CASE("links: a probe is accepted only unchanged and with the right key") {
  const std::string sealed = seal_probe({.from = NodeId(1), .to = NodeId(2), .round = 7}, "key");
  CHECK(open_probe(sealed + std::string(100, '\0'), "key").value().round == 7);
  CHECK_FALSE(open_probe(sealed, "another key"));
  for (std::size_t at = 0; at < sealed.size(); ++at) {
    std::string changed = sealed;
    changed[at] ^= 1;
    CHECK_FALSE(open_probe(changed, "key"));
    CHECK_FALSE(open_probe(sealed.substr(0, at), "key"));
  }
}

}  // namespace
}  // namespace clusterd::link_table_test
