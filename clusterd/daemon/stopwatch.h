// Stopwatch: measures the time since its construction, for the metrics.
#pragma once

#include <chrono>

namespace clusterd::node_daemon {

class Stopwatch {
 public:
  [[nodiscard]] double seconds() const {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - start_).count();
  }

 private:
  std::chrono::steady_clock::time_point start_ = std::chrono::steady_clock::now();
};

}  // namespace clusterd::node_daemon
