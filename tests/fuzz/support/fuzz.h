// A fuzz target is one file tests/fuzz/NAME.cc that defines fuzz_one() and checks its invariants
// with CLUSTERD_ASSERT.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

// Processes one arbitrary input. Aborts if an invariant is violated.
void fuzz_one(std::string_view input);

namespace clusterd::fuzz {

// Reads an input as a sequence of numbers and byte chunks. Reads past the end return 0 or an empty
// chunk, so every input is valid.
class Script {
 public:
  explicit Script(std::string_view bytes) : rest_(bytes) {}

  [[nodiscard]] bool at_end() const { return rest_.empty(); }
  [[nodiscard]] std::string_view rest() const { return rest_; }

  std::uint8_t byte() {
    const auto value = rest_.empty() ? 0 : static_cast<std::uint8_t>(rest_.front());
    rest_.remove_prefix(rest_.empty() ? 0 : 1);
    return static_cast<std::uint8_t>(value);
  }
  // Reads two bytes in little-endian order.
  std::uint16_t number() {
    const unsigned low = byte();
    return static_cast<std::uint16_t>(low | (static_cast<unsigned>(byte()) << 8));
  }
  // Reads a length and then that many bytes.
  std::string_view chunk() {
    const std::size_t size = number();
    const std::string_view bytes = rest_.substr(0, size);
    rest_.remove_prefix(bytes.size());
    return bytes;
  }

 private:
  std::string_view rest_;
};

// Encodes `bytes` for Script::chunk(). Precondition: bytes.size() < 65536.
inline std::string chunk_of(std::string_view bytes) {
  std::string chunk;
  chunk += static_cast<char>(bytes.size() & 0xff);
  chunk += static_cast<char>(bytes.size() >> 8);
  chunk += bytes;
  return chunk;
}

}  // namespace clusterd::fuzz
