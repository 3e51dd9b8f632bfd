// Reads the sections of a YAML file according to their tables (model/config/keys.h).
#pragma once

#include <array>
#include <string_view>

#include "clusterd/config/yaml_value.h"

namespace clusterd::config {

// The values of `health.preset`.
inline constexpr std::array<std::string_view, 3> kHealthPresetNames{"fast", "normal", "relaxed"};

// Reads a mapping into `section`. A key that is absent or invalid leaves its member unchanged, and
// each problem is recorded as an error. `custom` adds keys or replaces the readers of rows. Returns
// false if the value is not a mapping. It is instantiated for the top-level sections.
template <class Section>
bool read_section(const YamlValue& value, Section& section, YamlValue::Keys custom = {});

}  // namespace clusterd::config
