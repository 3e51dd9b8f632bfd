#include "clusterd/base/rfc3339.h"
#include "tests/support/catch.h"

namespace rfc3339_test {

using namespace clusterd;

TEST_CASE("rfc3339: a time is read to the millisecond") {
  REQUIRE(parse_time("2026-12-17T03:12:07.250Z"));
  CHECK(parse_time("2026-12-17T03:12:07.250Z")->ms == 1'797'477'127'250);
  CHECK(parse_time("2026-12-17T03:12:07Z")->ms == 1'797'477'127'000);
  CHECK(parse_time("2026-12-17T03:12:07.123456Z")->ms == 1'797'477'127'123);
  CHECK(parse_time("1970-01-01T00:00:00Z")->ms == 0);
  CHECK(parse_time("2026-12-17T04:12:07+01:00")->ms == 1'797'477'127'000);
  CHECK(parse_time("2024-02-29T00:00:00Z"));
}

TEST_CASE("rfc3339: other formats and impossible times are rejected") {
  for (const char* bad : {"", "now", "2026-12-17", "2026-12-17T03:12:07", "2026-12-17T03:12:07Zx",
                          "99999-12-17T03:12:07Z", "2026-13-17T03:12:07Z",
                          "2026-02-29T00:00:00Z", "2026-12-17T24:00:00Z", "2026-12-17T03:60:00Z",
                          "2026-12-17 03:12:07Z", "2026-12-17T03:12Z"}) {
    INFO(bad);
    CHECK_FALSE(parse_time(bad));
  }
}

}  // namespace rfc3339_test
