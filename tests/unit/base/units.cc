#include "clusterd/base/units.h"
#include "tests/support/catch.h"

namespace units_test {

using namespace clusterd;
using namespace std::chrono_literals;

TEST_CASE("units: a size uses the largest binary unit and at most two decimals") {
  CHECK(format_size(0) == "0 B");
  CHECK(format_size(1000) == "1000 B");
  CHECK(format_size(1024) == "1 KiB");
  CHECK(format_size(100 << 20) == "100 MiB");
  CHECK(format_size(3ULL << 29) == "1.5 GiB");
  CHECK(format_size(1'400'000'000) == "1.3 GiB");
  CHECK(format_size(5ULL << 38) == "1.25 TiB");
  CHECK(format_size(UINT64_MAX) == "16384 PiB");
}

TEST_CASE("units: a duration below two minutes is in seconds") {
  CHECK(format_duration(0ms) == "0 s");
  CHECK(format_duration(3ms) == "0.003 s");
  CHECK(format_duration(680ms) == "0.68 s");
  CHECK(format_duration(10s) == "10 s");
  CHECK(format_duration(41'120ms) == "41.1 s");
  CHECK(format_duration(119'400ms) == "119.4 s");
}

TEST_CASE("units: a longer duration has at most two units") {
  CHECK(format_duration(119'500ms) == "2 min");
  CHECK(format_duration(330s) == "5 min 30 s");
  CHECK(format_duration(1h) == "1 h");
  CHECK(format_duration(125min + 10s) == "2 h 5 min");
  CHECK(format_duration(47h) == "47 h");
  CHECK(format_duration(76h) == "3 d 4 h");
}

TEST_CASE("units: a negative duration has a minus sign") {
  CHECK(format_duration(-1500ms) == "-1.5 s");
  CHECK(format_duration(Duration::min()).starts_with('-'));
}

}  // namespace units_test
