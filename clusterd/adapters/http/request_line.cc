#include "clusterd/adapters/http/request_line.h"

#include <arpa/inet.h>

#include <algorithm>
#include <charconv>
#include <cstdint>

#include "clusterd/base/text.h"

namespace clusterd::http {
namespace {

bool is_port(std::string_view text) {
  return std::all_of(text.begin(), text.end(), [](char c) { return c >= '0' && c <= '9'; });
}

bool is_address(int family, const std::string& text) {
  in6_addr any{};  // the larger of the two
  return ::inet_pton(family, text.c_str(), &any) == 1;
}

}  // namespace

std::optional<std::string> decode_url(std::string_view text) {
  std::string decoded;
  decoded.reserve(text.size());
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      decoded += text[i];
      continue;
    }
    if (i + 2 >= text.size()) return std::nullopt;
    std::uint8_t byte = 0;
    const char* end = text.data() + i + 3;
    if (std::from_chars(text.data() + i + 1, end, byte, 16).ptr != end) return std::nullopt;
    decoded += static_cast<char>(byte);
    i += 2;
  }
  if (!is_utf8(decoded) || has_control(decoded)) return std::nullopt;
  return decoded;
}

bool is_own_host(std::string_view header, const std::set<std::string>& names) {
  if (header.starts_with('[')) {
    const std::size_t end = header.find(']');
    if (end == std::string_view::npos) return false;
    const std::string_view rest = header.substr(end + 1);
    return is_address(AF_INET6, std::string(header.substr(1, end - 1))) &&
           (rest.empty() || (rest.front() == ':' && is_port(rest.substr(1))));
  }
  const std::size_t colon = header.find(':');
  if (colon != std::string_view::npos && !is_port(header.substr(colon + 1))) return false;
  const std::string host = lower_ascii(header.substr(0, colon));
  return host == "localhost" || is_address(AF_INET, host) || names.contains(host);
}

bool accepts_gzip(std::string_view header) {
  while (!header.empty()) {
    const std::size_t end = std::min(header.find(','), header.size());
    const std::string one = trimmed(header.substr(0, end));
    header.remove_prefix(std::min(end + 1, header.size()));
    const std::size_t semicolon = std::min(one.find(';'), one.size());
    if (lower_ascii(trimmed(one.substr(0, semicolon))) != "gzip") continue;
    // A weight without a non-zero digit, as in "gzip;q=0.0", forbids the encoding.
    const std::size_t weight = one.find('=', semicolon);
    return weight == one.npos || one.find_first_of("123456789", weight) != one.npos;
  }
  return false;
}

std::string bearer_token(std::string_view header) {
  constexpr std::string_view kScheme = "bearer ";
  if (lower_ascii(header.substr(0, kScheme.size())) != kScheme) return "";
  return trimmed(header.substr(kScheme.size()));
}

}  // namespace clusterd::http
