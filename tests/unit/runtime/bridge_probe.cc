// Runs the probes of several daemons on a switch that drops selected frames.
#include "clusterd/runtime/bridge_probe.h"

#include <vector>

#include "clusterd/base/serialize.h"
#include "tests/support/catch.h"

namespace bridge_probe_test {

using namespace clusterd;

namespace {

using Ids = std::set<unsigned>;
constexpr int kEnough = 14;  // rounds in which a fault is found

struct Switch {
  std::map<unsigned, BridgeProbe> probes;
  Ids paused;
  Ids flooded;
  Ids mute;    // their frames are dropped
  Ids deaf;    // the frames for them are dropped
  Ids island;  // they reach only each other
  BridgeProbe::Round common{.now = Instant(Duration(3'600'000))};
  std::vector<BridgeFrame> sent;

  explicit Switch(unsigned count) {
    for (unsigned id = 1; id <= count; ++id) join(id);
    REQUIRE(run(2 * kEnough).empty());
  }
  void join(unsigned id) { probes.insert_or_assign(id, BridgeProbe(Incarnation(id))); }
  void send(unsigned id, BridgeProbe& probe) {
    BridgeProbe::Round round = common;
    round.overloaded = flooded.contains(id);
    for (const auto& [other, unused] : probes) {
      if (other != id) round.peers.insert(Incarnation(other));
    }
    sent.push_back(probe.advance(round));
    for (auto& [other, receiver] : probes) {
      const bool dropped = mute.contains(id) || deaf.contains(other) || flooded.contains(other) ||
                           paused.contains(other) || island.contains(id) != island.contains(other);
      if (!dropped) receiver.receive(sent.back(), common.now);
    }
  }
  // Returns the daemons that had the fault after any of the rounds.
  Ids run(int rounds) {
    Ids faulty;
    for (int round = 0; round < rounds; ++round) {
      common.now += BridgeProbe::kInterval;
      for (auto& [id, probe] : probes) {
        if (!paused.contains(id)) send(id, probe);
        if (probe.has_fault()) faulty.insert(id);
      }
    }
    return faulty;
  }
};

}  // namespace

TEST_CASE("bridge probe: only the node whose port drops frames has the fault, until the repair") {
  Switch net(3);
  SECTION("outgoing") {
    net.mute = {1};
  }
  SECTION("incoming") {
    net.deaf = {1};
  }
  SECTION("both") {
    net.island = {1};
  }
  CHECK(net.run(5).empty());
  CHECK(net.run(kEnough) == Ids{1});
  net.mute = net.deaf = net.island = {};
  net.run(2);
  CHECK(net.run(kEnough).empty());
}

TEST_CASE("bridge probe: a port that has never worked is found") {
  Switch net(2);
  net.island = {3};
  net.join(3);
  CHECK(net.run(kEnough) == Ids{3});
}

TEST_CASE("bridge probe: two nodes that are cut apart both have the fault, two islands do not") {
  Switch pair(2);
  pair.mute = {1};
  CHECK(pair.run(kEnough) == Ids{1, 2});
  Switch five(5);
  five.island = {1, 2};
  CHECK(five.run(100).empty());
}

TEST_CASE("bridge probe: a peer that dies, joins or cannot respond causes no fault") {
  Switch net(2);
  net.paused = {2};
  SECTION("Corosync is slow to detect its death") {
    net.common.detection = Duration(30'000);
    CHECK(net.run(30).empty());
    net.probes.erase(2);
  }
  SECTION("no new view is installed") {
    net.common.current = false;
  }
  SECTION("it lacks the bridge") {
    net.common.excused = {Incarnation(2)};
  }
  CHECK(net.run(100).empty());
  net.common.current = true;
  net.join(3);
  CHECK(net.run(100).empty());
}

TEST_CASE("bridge probe: a daemon that was paused or has restarted its probe has no fault") {
  Switch net(3);
  net.paused = {1};
  CHECK(net.run(100).empty());
  net.paused = {};
  CHECK(net.run(kEnough).empty());
  net.join(1);
  CHECK(net.run(kEnough).empty());
}

TEST_CASE("bridge probe: a new member, a change of the view or a flood does not end a fault") {
  Switch net(3);
  net.island = {1};
  REQUIRE(net.run(kEnough) == Ids{1});
  net.join(4);
  net.flooded = {1};
  net.common.current = false;
  CHECK(net.run(1) == Ids{1});
}

TEST_CASE("bridge probe: a guest that floods a node causes no fault there or on its peer") {
  Switch net(2);
  net.flooded = {1};
  CHECK(net.run(100).empty());
}

TEST_CASE("bridge probe: the frames of a large cluster fit into one Ethernet frame") {
  const Switch net(100);
  CHECK(to_bytes(net.sent.back()).size() < 1400);
}

TEST_CASE("bridge probe: replayed frames neither cause nor hide a fault") {
  Switch net(3);
  const std::vector<BridgeFrame> recorded = net.sent;
  const auto run_with_replay = [&] {
    Ids faulty;
    for (int round = 0; round < 2 * kEnough; ++round) {
      for (auto& [id, probe] : net.probes) {
        for (const BridgeFrame& frame : recorded) probe.receive(frame, net.common.now);
      }
      faulty.merge(net.run(1));
    }
    return faulty;
  };
  CHECK(run_with_replay().empty());
  net.island = {1};
  CHECK(run_with_replay() == Ids{1});
}

}  // namespace bridge_probe_test
