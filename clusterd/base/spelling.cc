#include "clusterd/base/spelling.h"

#include <algorithm>
#include <numeric>
#include <vector>

#include "clusterd/base/text.h"

namespace clusterd {
namespace {

std::size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector cost(a.size() + 1, std::vector<std::size_t>(b.size() + 1));
  std::iota(cost[0].begin(), cost[0].end(), std::size_t{0});
  for (std::size_t i = 1; i <= a.size(); ++i) {
    cost[i][0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      cost[i][j] = std::min({cost[i - 1][j] + 1, cost[i][j - 1] + 1,
                             cost[i - 1][j - 1] + (a[i - 1] == b[j - 1] ? 0U : 1U)});
      if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1]) {
        cost[i][j] = std::min(cost[i][j], cost[i - 2][j - 2] + 1);
      }
    }
  }
  return cost.back().back();
}

}  // namespace

std::optional<std::size_t> typing_errors(std::string_view typed, std::string_view known) {
  const std::size_t most = typed.size() > 5 ? 2 : 1;
  if (typed.size() > known.size() + most) return std::nullopt;
  const std::size_t distance = edit_distance(lower_ascii(typed), known);
  return distance <= most ? std::optional(distance) : std::nullopt;
}

std::optional<std::string_view> nearest_word(std::string_view typed,
                                             std::span<const std::string_view> known) {
  std::optional<std::string_view> nearest;
  std::size_t fewest = 0;
  for (const std::string_view word : known) {
    const auto errors = typing_errors(typed, word);
    if (!errors || (nearest && *errors >= fewest)) continue;
    nearest = word;
    fewest = *errors;
  }
  return nearest;
}

}  // namespace clusterd
