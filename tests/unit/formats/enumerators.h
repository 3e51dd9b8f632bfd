// Returns the names of enumerators, from the name that the compiler gives a function template.
// Source of the idea: D. Goncharov, magic_enum.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"

namespace clusterd::test {

inline constexpr std::size_t kMaxEnumerators = 64;

// Ends with "kValue = clusterd::Power::off]", or with "(clusterd::Power)7]" if there is no name.
template <auto kValue>
const char* signature_with() {
  return __PRETTY_FUNCTION__;
}

// Returns the names by value. Precondition: the values count from 0 without a gap.
template <class Enum>
[[nodiscard]] std::vector<std::string> enumerators() {
  constexpr std::size_t kCandidates = [] {
    if constexpr (serialize_detail::has_last<Enum>) {
      return static_cast<std::size_t>(enum_last(Enum{})) + 1;
    } else {
      return kMaxEnumerators;
    }
  }();
  static_assert(kCandidates <= kMaxEnumerators);
  const auto signatures = []<std::size_t... I>(std::index_sequence<I...>) {
    return std::vector<const char*>{signature_with<static_cast<Enum>(I)>()...};
  }
  (std::make_index_sequence<kCandidates>{});
  std::vector<std::string> names;
  for (const std::string_view signature : signatures) {
    const std::size_t begin = signature.find_last_of(":) ") + 1;
    if (signature[begin - 1] != ':') break;
    names.emplace_back(signature.substr(begin, signature.size() - 1 - begin));
  }
  return names;
}

}  // namespace clusterd::test
