#include "clusterd/model/cluster/cut_off.h"

#include "clusterd/notices/fencing.h"
#include "tests/support/catch.h"

namespace cut_off_test {

using namespace clusterd;

TEST_CASE("isolation: VMs keep running until the node is confirmed dead") {
  CHECK(describe_cut_off({.fenceable = true, .elsewhere = Duration(7200)}) ==
        notice::isolation_recovered(notice::isolation_freezes_node(), Duration(7200)));
}

TEST_CASE("isolation: an armed watchdog resets the node first") {
  CHECK(
      describe_cut_off(
          {.reset = Duration(11000), .fenceable = true, .elsewhere = Duration(21000)}) ==
      notice::isolation_recovered(notice::isolation_resets_node(Duration(11000)), Duration(21000)));
}

TEST_CASE("isolation: an unknown downtime is omitted, and an unfenceable node needs an operator") {
  CHECK(describe_cut_off({.fenceable = true}) ==
        notice::isolation_recovered(notice::isolation_freezes_node(), std::nullopt));
  CHECK(describe_cut_off({}) == notice::isolation_needs_operator);
}

TEST_CASE("isolation: two nodes fence each other") {
  CHECK(describe_cut_off({.two_node = true, .fenceable = true}) == notice::isolation_fence_race);
}

}  // namespace cut_off_test
