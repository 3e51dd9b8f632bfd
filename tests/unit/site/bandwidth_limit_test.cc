#include "clusterd/site/replica_client.h"
#include "tests/support/catch.h"

namespace bandwidth_limit_test {

using namespace clusterd;
using namespace std::chrono_literals;

TEST_CASE("uploads share a bandwidth, and an idle link saves up only a short burst") {
  site::BandwidthLimit limit;
  const site::BandwidthLimit::Time now{1h};
  CHECK(limit.charge(1000, now) == 0ms);
  limit.set_rate(1000);
  CHECK(limit.charge(1000, now) == 900ms);
  CHECK(limit.charge(500, now) == 1400ms);
  CHECK(limit.charge(0, now) == 0ms);
  CHECK(limit.charge(1000, now + 1h) == 900ms);
}

}  // namespace bandwidth_limit_test
