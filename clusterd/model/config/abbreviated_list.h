// Keeps lists in notices short, because a configuration can have thousands of objects.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "clusterd/notices/config.h"

namespace clusterd {

inline constexpr std::size_t kMaxListedItems = 8;

// Returns a notice::config_list with the first kMaxListedItems items and the number of the others.
template <class Item>
[[nodiscard]] Notice abbreviated_list(std::vector<Item> items) {
  if (items.size() <= kMaxListedItems) return notice::config_list(items, std::nullopt);
  const std::size_t omitted = items.size() - kMaxListedItems;
  items.resize(kMaxListedItems);
  return notice::config_list(items, omitted);
}

}  // namespace clusterd
