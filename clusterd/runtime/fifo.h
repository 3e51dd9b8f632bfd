// Fifo is a queue for large values that reuses its memory. std::deque has blocks of 512 bytes, so
// it would allocate and free one block for each event.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

namespace clusterd {

template <class T>
class Fifo {
 public:
  [[nodiscard]] bool empty() const { return values_.empty(); }

  // Appends a T that is constructed from `value`. Amortized O(1).
  template <class From>
  void push(From&& value) {
    values_.emplace_back(std::forward<From>(value));
  }

  // Removes and returns the oldest value. The queue must not be empty. Amortized O(1).
  [[nodiscard]] T pop() {
    constexpr std::ptrdiff_t kSlack = 64;  // fewer free slots are not worth compacting
    T oldest = std::move(values_.begin()[taken_++]);
    const std::ptrdiff_t left = std::ssize(values_) - taken_;
    if (left == 0 || taken_ > left + kSlack) {
      values_.erase(values_.begin(), values_.begin() + std::exchange(taken_, 0));
    }
    constexpr std::size_t kMaxKept = 256;  // the memory of a longer burst is released
    if (left == 0 && values_.capacity() > kMaxKept) values_ = std::vector<T>();
    return oldest;
  }

 private:
  std::vector<T> values_;
  std::ptrdiff_t taken_ = 0;  // the number of popped values at the front of values_
};

}  // namespace clusterd
