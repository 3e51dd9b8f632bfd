// A log with one line for each transition. It is off by default for speed, because a failing seed
// can be run again with the trace enabled.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>

#include "tests/sim/queue.h"

namespace clusterd::sim {

class SimTrace {
 public:
  explicit SimTrace(const SimQueue& queue) : queue_(queue) {}

  // Keeps the newest `lines` lines. 0 disables the trace.
  void keep(std::size_t lines) { keep_ = lines; }
  // Also writes each line to standard error immediately.
  void echo(bool on) { echo_ = on; }

  // Writes all further lines to `other` instead, each with the prefix.
  void forward_to(SimTrace& other, std::string prefix);

  // `text` is a function that returns the line. It is called only if the trace is enabled.
  template <class F>
  void log(F&& text) {
    if (keep_ > 0) add(text());
  }
  struct Line {
    SimTime at;
    std::string text;
    [[nodiscard]] std::string str() const;
  };
  [[nodiscard]] const std::deque<Line>& lines() const { return lines_; }

 private:
  void add(std::string line);

  const SimQueue& queue_;
  std::size_t keep_ = 0;
  bool echo_ = false;
  std::deque<Line> lines_;
  SimTrace* other_ = nullptr;
  std::string prefix_;
};

}  // namespace clusterd::sim
