// Shows the progress of a long command.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns one line of at most `columns` characters with a bar, the percentage and the label. It has
// only the label if `total` is 0. It shows 100% only if `done` has reached `total`.
[[nodiscard]] std::string format_progress(std::string_view label, std::uint64_t done,
                                          std::uint64_t total, std::size_t columns);

// Redraws one line on standard error. Without a terminal, it prints whole lines instead: none in
// the first 2 s, and then one every 10 s, or every minute while the text is unchanged. Does nothing
// with --json or --quiet.
class ProgressBar {
 public:
  explicit ProgressBar(const Options& options);
  ~ProgressBar() { clear(); }
  ProgressBar(const ProgressBar&) = delete;
  ProgressBar& operator=(const ProgressBar&) = delete;

  void show(std::string_view label, std::uint64_t done, std::uint64_t total);
  // Like show(), but omits no line. Call it before a step that blocks.
  void step(std::string_view label, std::uint64_t done, std::uint64_t total);
  // Erases the line, so that other output can follow.
  void clear();

 private:
  void log(std::string line);

  const bool enabled_;
  const bool redraws_;
  bool visible_ = false;
  std::string logged_;
  std::chrono::steady_clock::time_point logged_at_ = std::chrono::steady_clock::now();
};

// Sends a request that opens a task, shows its progress, and returns its result however long that
// takes.
[[nodiscard]] ControlReply run_long_task(const Options& options, const ControlRequest& request);

}  // namespace clusterd::ctl
