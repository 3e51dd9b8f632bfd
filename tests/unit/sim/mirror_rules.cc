// Negative controls: the simulated DRBD loses writes where the real one does, and each checker for
// mirrors detects that.
#include <chrono>
#include <string>

#include "tests/sim/mirror_checker.h"
#include "tests/support/catch.h"

namespace sim_mirror_rules_test {

using namespace clusterd;
using namespace clusterd::sim;

namespace {

SimEnv& with_two_hosts(SimEnv& env) {
  for (const NodeId id : {NodeId(1), NodeId(2)}) env.world.power_on(env.world.add(id, {}), {});
  return env;
}

// Two current copies, of which `first` is primary.
struct Pair {
  bool linked = true;
  SimEnv hosts{1};
  DrbdEnv env{with_two_hosts(hosts), Prng(1), [this](NodeId, NodeId) { return linked; }};
  SimDrbd drbd{env, "m1"};
  MirrorChecker checker{drbd};
  DrbdEnd& first = drbd.ends.at(NodeId(1));
  DrbdEnd& second = drbd.ends.at(NodeId(2));

  Pair() {
    Mirror record;
    for (DrbdEnd* end : {&first, &second}) {
      end->volume = DrbdVolume{.capacity = 1, .metadata = DrbdMetadata{}};
      record.copies[end->id].state = CopyState::current;
      boot(*end);
    }
    REQUIRE(drbd.promote(first, true).ok());
    write_for_a_minute();
    checker.follow(record);
  }
  void boot(DrbdEnd& end) {
    static_cast<DrbdDevice&>(end) = {};
    end.up = end.fencing = true;
    end.peer = NodeId(3 - end.id.value);
    REQUIRE(drbd.attach(end).ok());
    REQUIRE(drbd.connect(end, false).ok());
  }
  void write_for_a_minute() {
    for (int step = 0; step < 60; ++step) {
      hosts.queue.advance_to(hosts.queue.now() + std::chrono::seconds(1));
      drbd.write(first, [] { return true; });
      drbd.advance();
    }
  }
  [[nodiscard]] std::string rule() const {
    return checker.check_copies().value_or(Violation{}).rule;
  }
};

}  // namespace

TEST_CASE("mirror checkers: writes without the peer are held until a permit releases them") {
  Pair pair;
  pair.linked = false;
  pair.write_for_a_minute();
  CHECK(pair.first.is_suspended());
  CHECK(pair.rule().empty());
  pair.first.permit = true;
  pair.write_for_a_minute();
  CHECK(pair.rule() == "M2");
  CHECK(!pair.checker.check_read(pair.first.id, "vm1").has_value());
  CHECK(pair.checker.check_read(pair.second.id, "vm1").has_value());
}

TEST_CASE("mirror checkers: a rebooted peer releases held writes without a permit") {
  Pair pair;
  pair.linked = false;
  pair.write_for_a_minute();
  pair.boot(pair.second);
  pair.linked = true;
  pair.drbd.advance();
  CHECK(pair.rule() == "M2");
}

TEST_CASE("mirror checkers: the loss of the only complete volume violates M6") {
  Pair pair;
  pair.drbd.detach(pair.second);
  pair.write_for_a_minute();
  CHECK(pair.rule().empty());
  pair.drbd.down(pair.first);
  pair.first.volume->content.fill(0);
  CHECK(pair.rule() == "M6");
}

TEST_CASE("mirror checkers: only an operator may discard a copy with writes of its own") {
  Pair pair;
  pair.checker.protect(pair.second.id);
  pair.drbd.down(pair.second);
  pair.second.volume->metadata.reset();
  CHECK(pair.rule() == "M6");
  pair.checker.on_command(MirrorCommandKind::resync, pair.second.id);
  CHECK(pair.rule().empty());
}

}  // namespace sim_mirror_rules_test
