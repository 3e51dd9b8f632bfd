#include "clusterd/config/config_error.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <memory>

#include "clusterd/base/characters.h"
#include "clusterd/base/text.h"

namespace clusterd::config {

std::string ConfigError::str() const {
  return fmt::format("{}:{}:{}: {}", sanitize_line(place.file), place.line, place.column, message);
}

bool ConfigErrors::count_if_full() {
  if (size() < kLimit) return false;
  ++left_out_;
  return true;
}

void ConfigErrors::sort() {
  std::sort(begin(), end());
  erase(std::unique(begin(), end()), end());
}

Place place_of(const std::string& file, std::string_view text, std::size_t offset) {
  const std::string_view before = text.substr(0, std::min(offset, text.size()));
  const auto line_start = before.rfind('\n');
  const std::size_t column =
      line_start == std::string_view::npos ? before.size() : before.size() - line_start - 1;
  return {file, 1 + static_cast<int>(std::count(before.begin(), before.end(), '\n')),
          1 + static_cast<int>(column)};
}

std::optional<std::string> read_text_file(const std::string& file, std::size_t max_bytes,
                                          ConfigErrors& errors) {
  const auto fail = [&](const std::string& message) {
    errors.push_back({{file, 1, 1}, message});
    return std::nullopt;
  };
  std::error_code problem;
  const auto status = std::filesystem::status(file, problem);
  if (status.type() == std::filesystem::file_type::not_found) return fail("no such file");
  if (problem) return fail("cannot read the file: " + problem.message());
  if (!std::filesystem::is_regular_file(status)) return fail("not a regular file");
  const auto size = std::filesystem::file_size(file, problem);
  if (problem) return fail("cannot read the file: " + problem.message());
  if (size > max_bytes) {
    return fail(fmt::format("file too large ({} bytes): the limit is {} bytes", size, max_bytes));
  }
  return read_text_stream(file, nullptr, max_bytes, errors);
}

std::optional<std::string> read_text_stream(const std::string& file, std::FILE* stream,
                                            std::size_t max_bytes, ConfigErrors& errors) {
  const auto fail = [&](const std::string& message) {
    errors.push_back({{file, 1, 1}, message});
    return std::nullopt;
  };
  const auto close = [](std::FILE* owned) { std::fclose(owned); };
  const std::unique_ptr<std::FILE, decltype(close)> opened(
      stream == nullptr ? std::fopen(file.c_str(), "rbe") : nullptr, close);
  if (stream == nullptr) stream = opened.get();
  if (stream == nullptr) return fail("cannot open the file: check its permissions");
  std::string text;
  std::array<char, 16 * 1024> block;
  while (std::feof(stream) == 0) {
    text.append(block.data(), std::fread(block.data(), 1, block.size(), stream));
    if (std::ferror(stream) != 0) return fail("read error before the end of the file");
    if (text.size() > max_bytes) {
      return fail(fmt::format("input too large: the limit is {} bytes", max_bytes));
    }
    // Doubling would hold a large input twice. Reserved pages cost nothing until they are used.
    if (text.size() > max_bytes / 16) text.reserve(max_bytes + block.size());
  }
  if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) {
    return fail("the file is encoded in UTF-16: save it as UTF-8");
  }
  if (const auto good = utf8_prefix(text); good != text.size()) {
    errors.push_back({place_of(file, text, good),
                      fmt::format("invalid UTF-8 (byte 0x{:02X}): save the file as UTF-8",
                                  static_cast<unsigned char>(text[good]))});
    return std::nullopt;
  }
  // YAML and XML forbid control characters, but the YAML parser treats NUL as the end of the file.
  if (has_control(text)) {
    const auto control =
        std::ranges::find_if(text, [](const char& c) { return has_control({&c, 1}); });
    const auto offset = static_cast<std::size_t>(control - text.begin());
    errors.push_back({place_of(file, text, offset),
                      character_name(static_cast<char32_t>(*control)) + " is not allowed" +
                          (*control == '\0' ? ": if the file is UTF-16, save it as UTF-8" : "")});
    return std::nullopt;
  }
  return text;
}

}  // namespace clusterd::config
