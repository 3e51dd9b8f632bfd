// Builds a report in which every optional and every container has one element. Reports have no
// fields(), so each member is initialized from a value that converts to any type.
#pragma once

#include <cstddef>
#include <optional>
#include <type_traits>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/notices/core.h"
#include "tests/unit/formats/enumerators.h"

namespace clusterd::test {

// The variations together give each member every value of its enum, with flags set and cleared.
inline constexpr std::size_t kVariations = 2 * kMaxEnumerators;

// A member's value depends only on its type and on `variation`, so a new member changes no other.
template <class T>
[[nodiscard]] T filled(std::size_t variation);

struct FilledMember {
  std::size_t variation;

  // An optional constructs its content from this, if it can do so without ambiguity.
  template <class T>
  operator T() const {  // NOLINT: implicit on purpose
    return filled<T>(variation);
  }
};

// g++ warns whenever it prefers the constructor of an optional to the conversion above.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wconversion"
template <class T, class... Members>
T filled_aggregate(std::size_t variation, Members... members) {
  if constexpr (requires { T{Members{}..., FilledMember{}}; }) {
    return filled_aggregate<T>(variation, members..., FilledMember{variation});
  } else {
    constexpr bool kHasMore = requires {
      T{Members{}..., {}};
    };
    static_assert(!kHasMore, "a member cannot be filled");
    return T{std::move(members)...};
  }
}
#pragma GCC diagnostic pop

template <class T>
T filled(std::size_t variation) {
  using namespace serialize_detail;
  if constexpr (std::is_same_v<T, bool>) {
    return variation % 2 == 1;
  } else if constexpr (std::is_enum_v<T>) {
    static const std::size_t count = enumerators<T>().size();
    return static_cast<T>(variation / 2 % count);
  } else if constexpr (std::is_arithmetic_v<T> || is_strong_id<T>::value ||
                       std::is_same_v<T, Duration>) {
    return T(7);
  } else if constexpr (std::is_same_v<T, Uuid>) {
    return Uuid{{7}};
  } else if constexpr (is_text<T>) {
    return T("x");
  } else if constexpr (std::is_same_v<T, Notice>) {
    return notice::external_message("x");
  } else if constexpr (is_optional<T>::value) {
    return filled<typename T::value_type>(variation);
  } else if constexpr (is_map<T>::value) {
    T map;
    map[filled<typename T::key_type>(variation)] = filled<typename T::mapped_type>(variation);
    return map;
  } else if constexpr (is_list<T>::value || is_set<T>::value) {
    return T{filled<typename T::value_type>(variation)};
  } else {
    static_assert(std::is_aggregate_v<T>, "add a case for this type");
    return filled_aggregate<T>(variation);
  }
}

}  // namespace clusterd::test
