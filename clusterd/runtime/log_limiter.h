// LogLimiter bounds the number of log lines that clients can cause. It is thread-safe.
#pragma once

#include <fmt/core.h>

#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/time.h"

namespace clusterd {

class LogLimiter {
 public:
  static constexpr std::uint32_t kLinesPerWindow = 10;
  static constexpr Duration kWindow{60'000};

  // Returns `line` if it may be logged at `now`, and nullopt if it is suppressed. The first line
  // after a suppression includes the number of suppressed lines.
  [[nodiscard]] std::optional<std::string> admit(Instant now, std::string line) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (now >= window_end_) {
      window_end_ = now + kWindow;
      logged_ = 0;
    }
    if (logged_ == kLinesPerWindow) {
      ++suppressed_;
      return std::nullopt;
    }
    ++logged_;
    if (suppressed_ == 0) return line;
    return fmt::format("{} ({} similar messages were suppressed)", line,
                       std::exchange(suppressed_, 0));
  }

 private:
  std::mutex mutex_;  // guards all below
  Instant window_end_;
  std::uint32_t logged_ = 0;
  std::uint64_t suppressed_ = 0;
};

}  // namespace clusterd
