// The public names of enumerators, as JSON, metrics, clusterctl and the web console show them. They
// are stable (docs/reference/states.md).
#pragma once

#include <array>
#include <cstddef>
#include <optional>
#include <string_view>

#include "clusterd/model/api/report.h"

namespace clusterd {

[[nodiscard]] std::string_view name_of(NodeStatus status);
[[nodiscard]] std::string_view name_of(VmStatus status);
[[nodiscard]] std::string_view name_of(Health health);
[[nodiscard]] std::string_view name_of(CheckStatus status);
[[nodiscard]] std::string_view name_of(Power power);
[[nodiscard]] std::string_view name_of(OperationKind kind);
[[nodiscard]] std::string_view name_of(ActionKind kind);
[[nodiscard]] std::string_view name_of(RebalanceReason reason);
[[nodiscard]] std::string_view name_of(Cause cause);
[[nodiscard]] std::string_view name_of(HardRule rule);
[[nodiscard]] std::string_view name_of(Repair repair);
[[nodiscard]] std::string_view name_of(Proof proof);
[[nodiscard]] std::string_view name_of(FirmwareStatus status);
[[nodiscard]] std::string_view name_of(EventKind kind);
[[nodiscard]] std::string_view name_of(DesiredState state);
[[nodiscard]] std::string_view name_of(NodeRole role);
[[nodiscard]] std::string_view name_of(NodeKind kind);
[[nodiscard]] inline std::string_view name_of(CheckCause cause) {
  return yaml_value(cause);
}

// Returns the public name of any enumerator in a report.
template <class Enum>
[[nodiscard]] std::string_view public_name(Enum value) {
  if constexpr (schema::NamedEnum<Enum>) {
    return yaml_value(value);
  } else {
    return name_of(value);
  }
}

// Returns the names of reports, such as those of StatusReport::nodes.
template <class Report>
[[nodiscard]] std::vector<std::string> names_in(const std::vector<Report>& reports) {
  std::vector<std::string> names;
  for (const Report& report : reports) names.push_back(report.name);
  return names;
}

// Returns all enumerators of an enum that has enum_last(), in the order of their declaration.
template <class Enum>
[[nodiscard]] constexpr auto all_values() {
  std::array<Enum, static_cast<std::size_t>(enum_last(Enum{})) + 1> values{};
  for (std::size_t i = 0; i < values.size(); ++i) values[i] = static_cast<Enum>(i);
  return values;
}

// Returns the enumerator with this public name, or nullopt if there is none.
template <class Enum>
[[nodiscard]] std::optional<Enum> value_named(std::string_view name) {
  for (const Enum value : all_values<Enum>()) {
    if (public_name(value) == name) return value;
  }
  return std::nullopt;
}

}  // namespace clusterd
