// A Journal holds numbered entries that are appended at the end and dropped from the front. It is
// read and encoded like a std::map, but uses one allocation, so that thousands of entries are cheap
// to copy, decode and hash. A flat map would shift all entries whenever the oldest is dropped.
//
// Adding or removing entries invalidates references and iterators.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <utility>
#include <vector>

namespace clusterd {

template <class T>
class Journal {
 public:
  using key_type = std::uint64_t;
  using mapped_type = T;
  using value_type = std::pair<key_type, T>;

  [[nodiscard]] auto begin() const { return entries_.begin() + (entries_.empty() ? 0 : dropped_); }
  [[nodiscard]] auto end() const { return entries_.end(); }
  [[nodiscard]] auto rbegin() const { return entries_.rbegin(); }
  [[nodiscard]] auto rend() const { return std::reverse_iterator(begin()); }
  [[nodiscard]] std::size_t size() const { return static_cast<std::size_t>(end() - begin()); }
  [[nodiscard]] bool empty() const { return entries_.empty(); }

  // Return the first entry whose number is at least, or greater than, `number`; otherwise end().
  [[nodiscard]] auto lower_bound(key_type number) const {
    return std::partition_point(begin(), end(), [=](auto& entry) { return entry.first < number; });
  }
  [[nodiscard]] auto upper_bound(key_type number) const {
    return std::partition_point(begin(), end(), [=](auto& entry) { return entry.first <= number; });
  }

  // Returns the entry with this number, and creates it if needed. Appending is amortized O(1).
  T& operator[](key_type number) {
    if (empty()) dropped_ = 0;
    const auto place = empty() || entries_.back().first < number ? end() : lower_bound(number);
    const auto at = place - entries_.cbegin();
    if (place == end() || place->first != number) entries_.emplace(place)->first = number;
    return entries_.begin()[at].second;
  }

  // Drops all but the newest `count` entries, in amortized O(1) for each dropped entry.
  void keep_newest(std::size_t count) {
    if (size() <= count) return;
    dropped_ = static_cast<std::ptrdiff_t>(entries_.size() - count);
    if (dropped_ < std::ssize(entries_) / 8) return;
    entries_.erase(entries_.begin(), begin());
    dropped_ = 0;
  }
  void clear() { entries_.clear(); }
  void reserve(std::size_t entries) { entries_.reserve(entries); }

  friend bool operator==(const Journal& a, const Journal& b) {
    return std::equal(a.begin(), a.end(), b.begin(), b.end());
  }

 private:
  std::vector<value_type> entries_;
  // The number of dropped entries at the front. It is meaningless while entries_ is empty.
  std::ptrdiff_t dropped_ = 0;
};

}  // namespace clusterd
