// Journal: numbered entries, of which new ones come at the end and old ones go at the front. It is
// read and encoded like a std::map, and lies in one block: thousands are copied, decoded and hashed
// without a node for each. (A flat map would move all of them whenever the oldest goes.)
//
// Whatever changes the number of entries voids references and iterators.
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

  [[nodiscard]] auto begin() const { return entries_.begin() + (entries_.empty() ? 0 : gone_); }
  [[nodiscard]] auto end() const { return entries_.end(); }
  [[nodiscard]] auto rbegin() const { return entries_.rbegin(); }
  [[nodiscard]] auto rend() const { return std::reverse_iterator(begin()); }
  [[nodiscard]] std::size_t size() const { return static_cast<std::size_t>(end() - begin()); }
  [[nodiscard]] bool empty() const { return entries_.empty(); }

  // The first entry whose number is not below, or is above, this one; else end(). O(log n).
  [[nodiscard]] auto lower_bound(key_type number) const {
    return std::partition_point(begin(), end(), [=](auto& entry) { return entry.first < number; });
  }
  [[nodiscard]] auto upper_bound(key_type number) const {
    return std::partition_point(begin(), end(), [=](auto& entry) { return entry.first <= number; });
  }

  // The entry of this number, which is made if there is none: at the end in amortised O(1).
  T& operator[](key_type number) {
    if (empty()) gone_ = 0;
    const auto place = empty() || entries_.back().first < number ? end() : lower_bound(number);
    const auto at = place - entries_.cbegin();
    if (place == end() || place->first != number) entries_.emplace(place)->first = number;
    return entries_.begin()[at].second;
  }

  // Lets all go but the newest `most`. Amortised O(1) for each that goes.
  void keep_newest(std::size_t most) {
    if (size() <= most) return;
    gone_ = static_cast<std::ptrdiff_t>(entries_.size() - most);
    if (gone_ < std::ssize(entries_) / 8) return;
    entries_.erase(entries_.begin(), begin());
    gone_ = 0;
  }
  void clear() { entries_.clear(); }
  void reserve(std::size_t entries) { entries_.reserve(entries); }

  friend bool operator==(const Journal& a, const Journal& b) {
    return std::equal(a.begin(), a.end(), b.begin(), b.end());
  }

 private:
  std::vector<value_type> entries_;
  std::ptrdiff_t gone_ = 0;  // of the first entries_; means nothing without any, as after a move
};

}  // namespace clusterd
