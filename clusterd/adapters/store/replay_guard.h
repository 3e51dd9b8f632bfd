// ReplayGuard: detects a stored log whose replay at startup crashes the daemon (R29).
#pragma once

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::store {

class ReplayGuard {
 public:
  // After this many consecutive crashes, the daemon moves the state aside and starts without it.
  static constexpr std::size_t kMaxCrashes = 2;

  // `file` should be on a tmpfs, so that a reboot resets the count.
  explicit ReplayGuard(std::string file) : file_(std::move(file)) {}

  // Call this before the replay. Returns how many earlier replays began and did not end. Fails if
  // the file cannot be read or written.
  [[nodiscard]] Result<std::size_t> begin() const;
  // Call this after the replay, whatever its result. Fails if the file cannot be removed.
  [[nodiscard]] Status end() const;

 private:
  const std::string file_;
};

}  // namespace clusterd::store
