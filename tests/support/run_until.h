// Runs a main loop in a test.
#pragma once

#include <chrono>
#include <functional>

#include "clusterd/adapters/qb/main_loop.h"

namespace clusterd::test {

// Runs the loop until `condition` is true. Returns false if that takes longer than `limit`.
inline bool run_until(qb::MainLoop& loop, const std::function<bool()>& condition,
                      Duration limit = Duration(60'000)) {
  const auto end = std::chrono::steady_clock::now() + limit;
  std::function<void()> check = [&] {
    if (condition() || std::chrono::steady_clock::now() > end) return loop.stop();
    loop.add_timer(Duration(5), check);
  };
  loop.post(check);
  loop.run();
  return condition();
}

}  // namespace clusterd::test
