// Truncates the output of a fence agent and removes secrets from it.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "fencing/agent/wiped_text.h"

namespace clusterd::agent {

// Retains the end of a stream, plus enough earlier bytes to recognize a secret that straddles the
// truncation point.
class OutputTail {
 public:
  static constexpr std::size_t kShown = 4096;
  static constexpr std::size_t kKept = 2 * kShown;  // a secret is at most 4 KiB long

  void append(std::string_view bytes);
  // Returns the last kShown bytes, with each secret replaced by "[hidden]".
  [[nodiscard]] std::string shown(const std::vector<WipedText>& secrets) const;

  ~OutputTail();
  OutputTail() = default;
  OutputTail(OutputTail&&) = default;
  OutputTail& operator=(OutputTail&&) = default;
  OutputTail(const OutputTail&) = delete;
  OutputTail& operator=(const OutputTail&) = delete;

 private:
  std::vector<char> bytes_;
};

}  // namespace clusterd::agent
