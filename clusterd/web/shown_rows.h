// Selects the part of a long list that a page shows.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// Returns the `limit` items with the lowest `rank(item)`, in that order. Items of equal rank keep
// their order. The result points into `items`.
template <class Item, class Rank>
[[nodiscard]] std::vector<const Item*> lowest_ranked(const std::vector<Item>& items,
                                                     std::size_t limit, Rank rank) {
  std::vector<std::pair<std::invoke_result_t<Rank&, const Item&>, const Item*>> ranked;
  ranked.reserve(items.size());
  for (const Item& item : items) ranked.emplace_back(rank(item), &item);
  const std::size_t count = std::min(limit, ranked.size());
  std::partial_sort(ranked.begin(), ranked.begin() + static_cast<std::ptrdiff_t>(count),
                    ranked.end());
  std::vector<const Item*> shown;
  shown.reserve(count);
  for (std::size_t i = 0; i < count; ++i) shown.push_back(ranked[i].second);
  return shown;
}

// Returns a text such as "3 more tasks are not shown. Run `clusterctl task list`", or an empty
// string if `count` is 0. `command` is the part after "clusterctl".
[[nodiscard]] std::string omitted_text(std::size_t count, std::string_view one,
                                       std::string_view many, std::string_view command);

// Like notices_view(), but replaces all after the first few with one omitted_text().
[[nodiscard]] Json first_notices_view(const std::vector<Notice>& notices, std::string_view command);

}  // namespace clusterd::web
