// Parses YAML text into trees, in which aliases and merge keys are already expanded.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/config/config_error.h"
#include "clusterd/config/input_limits.h"

namespace clusterd::config {

struct YamlNode {
  enum class Kind : std::uint8_t { null, scalar, list, map };
  Kind kind = Kind::null;
  bool is_merge_key = false;
  bool is_bare = false;  // a scalar without quotes, in a file with YamlSession::checks_bare_text
  int line = 1;
  int column = 1;
  std::string text;                // empty unless the node is a scalar
  std::vector<YamlNode> children;  // in a map, keys and values alternate
};

// What the files that are read together have in common. Many small files cannot exceed the limits
// (input_limits.h) either.
struct YamlSession {
  std::size_t values_left = kMaxYamlValues;
  std::size_t alias_bytes_left = kMaxAliasBytes;
  // Whether a text that seems to have been altered by pasting is an error. It must be false for
  // files that an earlier release has accepted, and without which a daemon or a restore fails.
  bool checks_bare_text = false;
  bool is_over_limit = false;  // the remaining files need not be read
};

// Returns the documents of `text` that are not empty. Top-level keys that start with "x-" only hold
// anchors, and are removed. Returns nullopt and appends one error for invalid YAML, an unsupported
// tag, a recursive alias and an exceeded limit.
[[nodiscard]] std::optional<std::vector<YamlNode>> parse_yaml_documents(const std::string& file,
                                                                        std::string text,
                                                                        YamlSession& session,
                                                                        ConfigErrors& errors);

}  // namespace clusterd::config
