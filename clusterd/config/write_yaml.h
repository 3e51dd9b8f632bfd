// Writes a tree as YAML from which parse_yaml_documents() reads the same texts.
//
// yaml-cpp's emitter cannot do that: it replaces some characters, writes a carriage return and the
// key << without quotes, and miscounts the length of a key with escapes.
#pragma once

#include <string>

#include "clusterd/config/yaml_tree.h"

namespace clusterd::config {

// Returns a document for a mapping whose texts are UTF-8. A list is written on one line unless it
// contains mappings. The result has no character that could control a terminal.
[[nodiscard]] std::string write_yaml(const YamlNode& root);

}  // namespace clusterd::config
