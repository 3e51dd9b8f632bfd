#include "tests/sim/trace.h"

#include <fmt/core.h>

#include <utility>

namespace clusterd::sim {

std::string SimTrace::Line::str() const {
  return fmt::format("{:8}.{:06} {}", at.count() / 1000000, at.count() % 1000000, text);
}

void SimTrace::forward_to(SimTrace& other, std::string prefix) {
  other_ = &other;
  prefix_ = std::move(prefix);
  keep_ = other.keep_;
}

void SimTrace::add(std::string line) {
  if (other_ != nullptr) return other_->add(prefix_ + line);
  lines_.push_back({queue_.now(), std::move(line)});
  if (lines_.size() > keep_) lines_.pop_front();
  if (echo_) fmt::print(stderr, "{}\n", lines_.back().str());
}

}  // namespace clusterd::sim
