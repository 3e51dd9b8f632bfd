// WipedText is a move-only buffer that is zeroed before its memory is released. It holds secrets,
// and agent input that contains them.
#pragma once

#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/os/child_process.h"

namespace clusterd::agent {

class WipedText {
 public:
  WipedText() = default;
  ~WipedText() { wipe(); }
  WipedText(WipedText&& other) noexcept : bytes_(std::move(other.bytes_)) {}
  WipedText& operator=(WipedText&& other) noexcept;
  WipedText(const WipedText&) = delete;
  WipedText& operator=(const WipedText&) = delete;

  // Leaves no copy in freed memory when the buffer grows.
  void append(std::string_view text);
  // The result is valid until the next append().
  [[nodiscard]] std::string_view view() const { return {bytes_.data(), bytes_.size()}; }

 private:
  void wipe() noexcept;

  std::vector<char> bytes_;
};

// Starts a program, and then overwrites the environment in `request`, which may contain a password.
[[nodiscard]] std::variant<ChildProcess, NotSpawned> spawn_and_wipe(SpawnRequest& request);

}  // namespace clusterd::agent
