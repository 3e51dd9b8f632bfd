// Errors in configuration files, with their positions.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdio>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace clusterd::config {

struct Place {
  std::string file;
  int line = 1;  // lines and columns start at 1
  int column = 1;

  friend auto operator<=>(const Place&, const Place&) = default;
};

struct ConfigError {
  Place place;
  std::string message;

  // Returns "file:line:column: message".
  [[nodiscard]] std::string str() const;
  friend auto operator<=>(const ConfigError&, const ConfigError&) = default;
};

// The first errors that were found, and the number of the others.
class ConfigErrors : private std::vector<ConfigError> {
 public:
  static constexpr std::size_t kLimit = 100;

  using vector::at, vector::back, vector::begin, vector::empty, vector::end, vector::front;
  using vector::operator[], vector::size, vector::value_type;

  void push_back(ConfigError error) {
    if (!count_if_full()) vector::push_back(std::move(error));
  }
  // Counts an error, and returns true, if there is no room for it. It then need not be built.
  [[nodiscard]] bool count_if_full();
  [[nodiscard]] std::size_t left_out() const { return left_out_; }
  // Sorts by file, line and column, and removes duplicates.
  void sort();

 private:
  std::size_t left_out_ = 0;
};

// Returns the content of a regular file. Returns nullopt and appends one error if the file cannot
// be read, exceeds `max_bytes`, is not UTF-8 or contains control characters other than white space.
[[nodiscard]] std::optional<std::string> read_text_file(const std::string& file,
                                                        std::size_t max_bytes,
                                                        ConfigErrors& errors);

// Like read_text_file(), but reads `stream` to its end, and names it `file` in errors. If `stream`
// is null, it opens `file`, which may be a pipe.
[[nodiscard]] std::optional<std::string> read_text_stream(const std::string& file,
                                                          std::FILE* stream, std::size_t max_bytes,
                                                          ConfigErrors& errors);

// Returns the position of a byte offset in the text. Columns count bytes.
[[nodiscard]] Place place_of(const std::string& file, std::string_view text, std::size_t offset);

}  // namespace clusterd::config
