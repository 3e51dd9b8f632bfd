#include "clusterd/ctl/status/known_secrets.h"

#include <algorithm>
#include <regex>

#include "clusterd/base/text.h"

namespace clusterd::ctl {
namespace {

std::string hide_by_context(std::string text) {
  // The repetitions are bounded because std::regex recurses for each character.
  static const std::regex secret(
      R"re((://[^/:@\s"]{0,256}:)[^/\s"\\]{1,1024}(?=@)|)re"
      R"re(((?:passw(?:or)?d|secret|token)=(?:\\?["'](?![,}\]]))?)[^\s"'\\]{1,1024}|)re"
      R"re((\bkey[ \t]{0,64}:[ \t]{0,64})[^\s"\\]{1,8192})re",
      std::regex::icase);
  // The expression is too slow for the millions of texts in a recording.
  const std::string lower = lower_ascii(text);
  const auto occurs = [&](const char* part) { return lower.find(part) != lower.npos; };
  const auto parts = {"://", "passw", "secret=", "token=", "key"};
  if (std::ranges::none_of(parts, occurs)) return text;
  return std::regex_replace(text, secret, "$1$2$3[hidden]");
}

}  // namespace

KnownSecrets::KnownSecrets(const std::set<std::string>& values) {
  for (const std::string& value : values) {
    if (value.size() >= kMinSize) by_prefix_[value.substr(0, kMinSize)].push_back(value);
  }
}

std::size_t KnownSecrets::match(std::string_view bytes) const {
  const auto candidates = by_prefix_.find(bytes.substr(0, kMinSize));
  if (candidates == by_prefix_.end()) return 0;
  std::size_t longest = 0;
  for (const std::string& value : candidates->second) {
    if (bytes.starts_with(value)) longest = std::max(longest, value.size());
  }
  return longest;
}

bool KnownSecrets::occur_in(std::string_view bytes) const {
  for (; bytes.size() >= kMinSize; bytes.remove_prefix(1)) {
    if (match(bytes) != 0) return true;
  }
  return false;
}

std::string KnownSecrets::hide_in(std::string_view text) const {
  std::string kept;
  std::size_t hidden_until = 0;  // values may overlap
  for (std::size_t at = 0; at < text.size(); ++at) {
    const std::size_t size = match(text.substr(at));
    if (at >= hidden_until) kept += size == 0 ? text.substr(at, 1) : "[hidden]";
    hidden_until = std::max(hidden_until, at + size);
  }
  return hide_by_context(std::move(kept));
}

}  // namespace clusterd::ctl
