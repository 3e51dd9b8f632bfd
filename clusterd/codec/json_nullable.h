// Converts a value that may be absent to JSON, in which it then is null.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <string_view>

#include "clusterd/base/rfc3339.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

[[nodiscard]] inline nlohmann::ordered_json nullable(std::string_view text) {
  return text.empty() ? nlohmann::ordered_json() : nlohmann::ordered_json(text);
}

[[nodiscard]] inline nlohmann::ordered_json nullable(const std::optional<ClusterTime>& time) {
  return time ? nlohmann::ordered_json(format_time(*time)) : nlohmann::ordered_json();
}

// Returns milliseconds.
[[nodiscard]] inline nlohmann::ordered_json nullable(const std::optional<Duration>& span) {
  return span ? nlohmann::ordered_json(span->count()) : nlohmann::ordered_json();
}

template <schema::NamedEnum Enum>
[[nodiscard]] nlohmann::ordered_json nullable(const std::optional<Enum>& value) {
  return value ? nlohmann::ordered_json(yaml_value(*value)) : nlohmann::ordered_json();
}

}  // namespace clusterd
