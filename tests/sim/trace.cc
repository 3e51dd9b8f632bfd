#include "tests/sim/trace.h"

#include <fmt/core.h>

#include <utility>

namespace clusterd::sim {

std::string SimTrace::Line::str() const {
  return fmt::format("{:8}.{:06} {}", at.count() / 1000000, at.count() % 1000000, text);
}

void SimTrace::add(std::string line) {
  lines_.push_back({queue_.now(), std::move(line)});
  if (lines_.size() > keep_) lines_.pop_front();
  if (echo_) fmt::print(stderr, "{}\n", lines_.back().str());
}

}  // namespace clusterd::sim
