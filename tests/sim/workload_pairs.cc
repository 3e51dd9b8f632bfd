#include "tests/sim/workload_pairs.h"

#include <fmt/core.h>

#include <algorithm>

namespace clusterd::sim {

void WorkloadPairs::add(const std::vector<std::set<std::string>>& sites) {
  seeds_.push_back(sites);
}

std::size_t WorkloadPairs::count(std::size_t row, std::size_t column) const {
  const auto has_both = [&](const std::set<std::string>& active) {
    return active.contains(names_[row]) && active.contains(names_[column]);
  };
  return static_cast<std::size_t>(std::ranges::count_if(
      seeds_, [&](const auto& sites) { return std::ranges::any_of(sites, has_both); }));
}

std::string WorkloadPairs::table() const {
  const std::size_t width = std::max<std::size_t>(std::to_string(seeds_.size()).size(), 2) + 1;
  std::string text = "seeds in which both workloads were active:\n";
  std::string numbers = fmt::format("{:19}", "");
  for (std::size_t row = 0; row < names_.size(); ++row) {
    text += fmt::format("{:3} {:15}", row + 1, names_[row]);
    for (std::size_t column = 0; column <= row; ++column) {
      text += fmt::format("{:{}}", count(row, column), width);
    }
    text += "\n";
    numbers += fmt::format("{:{}}", row + 1, width);
  }
  return text + numbers + "\n";
}

std::vector<std::pair<std::string, std::string>> WorkloadPairs::missing() const {
  std::vector<std::pair<std::string, std::string>> pairs;
  for (std::size_t row = 0; row < names_.size(); ++row) {
    for (std::size_t column = 0; column < row; ++column) {
      if (count(row, column) == 0) pairs.emplace_back(names_[column], names_[row]);
    }
  }
  return pairs;
}

}  // namespace clusterd::sim
