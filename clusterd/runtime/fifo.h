// Fifo: a queue of large values that uses its memory again. std::deque has blocks of 512 bytes: it
// allocates one for each event, and frees it a moment later.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

namespace clusterd {

template <class T>
class Fifo {
 public:
  [[nodiscard]] bool empty() const { return values_.empty(); }

  // Appends a T made of `value`. Amortised O(1).
  template <class From>
  void push(From&& value) {
    values_.emplace_back(std::forward<From>(value));
  }

  // Takes the oldest out. Precondition: not empty. Amortised O(1).
  [[nodiscard]] T pop() {
    constexpr std::ptrdiff_t kFew = 64;  // not worth moving the others for
    T oldest = std::move(values_.begin()[taken_++]);
    const std::ptrdiff_t left = std::ssize(values_) - taken_;
    if (left == 0 || taken_ > left + kFew) {
      values_.erase(values_.begin(), values_.begin() + std::exchange(taken_, 0));
    }
    return oldest;
  }

 private:
  std::vector<T> values_;
  std::ptrdiff_t taken_ = 0;  // from the front of values_
};

}  // namespace clusterd
