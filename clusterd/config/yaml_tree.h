// Parses YAML text into trees, in which aliases and merge keys are already expanded.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/config/config_error.h"

namespace clusterd::config {

struct YamlNode {
  enum class Kind : std::uint8_t { null, scalar, list, map };
  Kind kind = Kind::null;
  bool is_merge_key = false;
  int line = 1;
  int column = 1;
  std::string text;                // empty unless the node is a scalar
  std::vector<YamlNode> children;  // in a map, keys and values alternate
};

// How many bytes anchors and aliases may still copy. Files that are read together share one budget,
// so many small files cannot expand to a huge value either.
struct AliasBudget {
  static constexpr std::size_t kLimit = 32 * 1024 * 1024;
  static constexpr std::size_t kPerValue = 16;  // counted in addition to the text of a value
  std::size_t left = kLimit;
};

// Returns the documents of `text` that are not empty. Top-level keys that start with "x-" only hold
// anchors, and are removed. Returns nullopt and appends one error for invalid YAML, an unsupported
// tag, a recursive alias, nesting deeper than 32 levels and an exhausted budget.
[[nodiscard]] std::optional<std::vector<YamlNode>> parse_yaml_documents(const std::string& file,
                                                                        std::string text,
                                                                        AliasBudget& budget,
                                                                        ConfigErrors& errors);

}  // namespace clusterd::config
