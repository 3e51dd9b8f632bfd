#include "clusterd/runtime/log_limiter.h"
#include "tests/support/catch.h"

namespace log_limiter_test {

using namespace clusterd;

TEST_CASE("log limiter: a flood logs a few lines in each window, and the rest is counted") {
  LogLimiter limiter;
  const Instant begin(Duration(5));
  std::uint32_t logged = 0;
  for (std::uint32_t i = 0; i < LogLimiter::kLinesPerWindow + 4711; ++i) {
    if (limiter.admit(begin + Duration(i), "line")) ++logged;
  }
  CHECK(logged == LogLimiter::kLinesPerWindow);
  const auto next = limiter.admit(begin + LogLimiter::kWindow, "line");
  REQUIRE(next);
  CHECK(next->find("4711") != std::string::npos);
  CHECK(limiter.admit(begin + LogLimiter::kWindow, "line") == "line");
}

}  // namespace log_limiter_test
