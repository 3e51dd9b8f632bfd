// Tests that a reused copy of the state equals a new one.
#include "clusterd/engine/admin/commands/state_copy.h"

#include "clusterd/engine/log/apply.h"
#include "tests/support/catch.h"
#include "tests/support/random_cluster.h"

namespace state_copy_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// Changes what a review or a decision may change, in a way that depends on `step`.
void scribble(ClusterState& copy, int step) {
  if (step % 2 == 0 && !copy.vms.empty()) copy.vms.at(copy.vms.begin()->first).name = "edited";
  if (step % 3 == 0 && !copy.vms.empty()) copy.vms.erase(copy.vms.begin()->first);
  if (step % 4 == 0) copy.vms[VmId{}].name = "added";
  if (step % 5 == 0) copy.history[copy.next_event++].by = "edited";
  if (step % 7 == 0) copy.nodes.clear();
  if (step % 11 == 0) copy.vms.clear();
  if (step % 13 != 0) copy.settle();
}

}  // namespace

TEST_CASE("state copy: copies follow a random log, whatever was done to the scratch state") {
  int updates = 0;
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    RandomCluster world(seed);
    ClusterState replica = world.state();
    ClusterState copy;
    ScratchState scratch;
    for (int step = 1; step <= 200; ++step) {
      CAPTURE(seed, step);
      const LogEntry entry = world.next();
      std::ignore = world.deliver(entry);
      std::ignore = apply(replica, entry);
      replica.settle();
      if (step % 3 == 1) continue;
      if (catch_up(copy, replica, {copy.position, copy.next_event})) {
        ++updates;
      } else {
        copy = replica;
      }
      REQUIRE((copy == replica && copy.vms.is_consistent()));
      for (const int edits : {step, step + 1}) {
        REQUIRE(scratch.with_copy_of(copy, [&](ClusterState& used) {
          const bool equal = used == replica && used.vms.is_consistent();
          scribble(used, edits);
          return equal;
        }));
      }
    }
  }
  CHECK(updates > 200);
}

}  // namespace state_copy_test
