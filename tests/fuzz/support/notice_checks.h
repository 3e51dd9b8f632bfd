// Checks the notices in a fuzzed value.
#pragma once

#include <nlohmann/json.hpp>

#include "clusterd/base/assert.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/notices/render.h"

namespace clusterd::fuzz {

// Renders every notice in a validated model value as text and as JSON, which must not crash.
template <class T>
void check_notices(const T& value) {
  using namespace serialize_detail;
  if constexpr (std::is_same_v<T, Notice>) {
    CLUSTERD_ASSERT(is_utf8(render(value)));
    CLUSTERD_ASSERT(!notice_json(value).dump().empty());
  } else if constexpr (is_optional<T>::value) {
    if (value) check_notices(*value);
  } else if constexpr (is_variant<T>::value) {
    std::visit([](const auto& alternative) { check_notices(alternative); }, value);
  } else if constexpr (is_map<T>::value) {
    for (const auto& entry : value) check_notices(entry.second);
  } else if constexpr (is_list<T>::value) {
    for (const auto& element : value) check_notices(element);
  } else if constexpr (requires { T::fields(value, [](const auto&...) {}); }) {
    T::fields(value, [](const auto&... members) { (check_notices(members), ...); });
  }
}

}  // namespace clusterd::fuzz
