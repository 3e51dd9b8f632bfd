#include "clusterd/model/cluster/fence_timing.h"

#include <chrono>

#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/outcome.h"
#include "tests/support/catch.h"

namespace fence_timing_test {

using namespace clusterd;
using namespace std::chrono_literals;

TEST_CASE("fence timing: a fast device keeps its timeout, and a slow one gets three queries") {
  const FenceDevice device;
  CHECK(switch_limit(device, 300ms) == 20s);
  CHECK(switch_limit(device, 5s) == 35s);
  CHECK(switch_limit(device, 14300ms) == 65s);
}

TEST_CASE("fence timing: the declared waits of the agent extend the limit") {
  FenceDevice device;
  device.agent = "fence_ipmilan";
  CHECK(expected_waits(device) == 2s);
  device.options = {{"delay", "10"}, {"power-wait", "4"}, {"plug", "1,2"}, {"power_timeout", "60"}};
  CHECK(expected_waits(device) == 18s);
  CHECK(switch_limit(device, 1s) == 84s);
}

TEST_CASE("fence timing: an operation uses what the last check has found") {
  const FenceDevice device;
  DeviceStatus known;
  known.query_duration = 15s;
  SECTION("a state from before the feature level has only the time of all devices") {
    CHECK(planned_access(device, &known, 0).query == 15s);
  }
  known.access = {{"192.0.2.11"}, 3, 300ms};
  CHECK(planned_access(device, &known, 0) == known.access);
  CHECK(planned_access(device, &known, 1) == known.access);
  SECTION("every third attempt leaves the cipher suite to ipmitool, with time for that") {
    CHECK(planned_access(device, &known, 2) == DeviceAccess{{"192.0.2.11"}, 0, 20s});
    CHECK(planned_access(device, &known, 3) == known.access);
  }
  SECTION("a device that stayed on may be as slow as its timeout") {
    known.failed_fence = Power::on;
    CHECK(planned_access(device, &known, 1).query == 20s);
  }
  SECTION("so may one that was never queried") {
    CHECK(planned_access(device, nullptr, 0).query == 20s);
  }
}

}  // namespace fence_timing_test
