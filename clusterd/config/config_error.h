// Errors in configuration files, with their positions.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdio>
#include <optional>
#include <string>
#include <string_view>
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

using ConfigErrors = std::vector<ConfigError>;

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
