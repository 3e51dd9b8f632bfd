// Node labels, for node selection and as failure domains. A failure domain is the set of nodes that
// have the same value of one label, such as all nodes with `rack: a`.
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the node's value of the label, or null if it has none. `node` may be null.
[[nodiscard]] inline const std::string* label_value(const NodeDeclaration* node,
                                                    const std::string& label) {
  if (node == nullptr) return nullptr;
  const auto found = node->labels.find(label);
  return found == node->labels.end() ? nullptr : &found->second;
}

// Returns the first label of `node_selector` that the node does not match, or null if it matches
// all of them. `node` is null for an undeclared node, which has no labels.
[[nodiscard]] inline const std::string* unmatched_label(const PlacementRules& rules,
                                                        const NodeDeclaration* node) {
  for (const auto& [label, accepted] : rules.node_selector) {
    const std::string* const value = label_value(node, label);
    if (value == nullptr || !accepted.contains(*value)) return &label;
  }
  return nullptr;
}

// Maps each value of the label to the names of the declared nodes that have it.
[[nodiscard]] inline std::map<std::string, std::set<std::string>> failure_domains(
    const Configuration& config, const std::string& label) {
  std::map<std::string, std::set<std::string>> domains;
  for (const auto& [name, node] : config.nodes) {
    if (const std::string* const value = label_value(&node, label)) domains[*value].insert(name);
  }
  return domains;
}

}  // namespace clusterd
