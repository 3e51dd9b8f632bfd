#include "clusterd/config/yaml_input.h"

#include <algorithm>

namespace clusterd::config {

YamlInput::int_type YamlInput::underflow() {
  constexpr std::size_t kChunk = 16U << 10;
  constexpr std::size_t kIndicatorWeight = 16;
  // The longest text fits several times, even if it consists of indicators.
  constexpr std::size_t kMaxAhead = 8U << 20;
  if (rest_.empty()) return traits_type::eof();
  if (ahead_ > kMaxAhead) throw TooFarAhead{};
  const std::string_view chunk = rest_.substr(0, kChunk);
  rest_.remove_prefix(chunk.size());
  const auto indicators =
      std::ranges::count_if(chunk, [](char c) { return c == '[' || c == '{' || c == ','; });
  ahead_ += chunk.size() + kIndicatorWeight * static_cast<std::size_t>(indicators);
  char* const begin = const_cast<char*>(chunk.data());  // a get area is only read
  setg(begin, begin, begin + chunk.size());
  return traits_type::to_int_type(*begin);
}

}  // namespace clusterd::config
