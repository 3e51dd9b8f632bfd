// Feeds a text to the YAML parser, and bounds the memory that the parser takes for it.
#pragma once

#include <cstddef>
#include <streambuf>
#include <string_view>

namespace clusterd::config {

// yaml-cpp queues about 200 bytes for each bracket and comma until it knows whether the enclosing
// value is a key, and reports nothing before that. Reading therefore throws TooFarAhead if it
// continues for too long without a call of note_progress().
class YamlInput final : public std::streambuf {
 public:
  struct TooFarAhead {};

  // `text` must outlive this object.
  explicit YamlInput(std::string_view text) : rest_(text) {}

  void note_progress() { ahead_ = 0; }

 private:
  int_type underflow() override;

  std::string_view rest_;
  std::size_t ahead_ = 0;
};

}  // namespace clusterd::config
