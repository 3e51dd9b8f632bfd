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

// Returns the first label of `selector` that `labels` do not match, or null if they match all.
[[nodiscard]] inline const std::string* unmatched_label(
    const LabelSelector& selector, const std::map<std::string, std::string>& labels) {
  for (const auto& [label, accepted] : selector) {
    const auto found = labels.find(label);
    if (found == labels.end() || !accepted.contains(found->second)) return &label;
  }
  return nullptr;
}

// The same for `node_selector`. `node` is null for an undeclared node, which has no labels.
[[nodiscard]] inline const std::string* unmatched_label(const PlacementRules& rules,
                                                        const NodeDeclaration* node) {
  return node != nullptr ? unmatched_label(rules.node_selector, node->labels)
                         : unmatched_label(rules.node_selector, {});
}

// Returns whether the role of the node and the rules that name or select nodes permit it. `node` is
// null for an undeclared node.
[[nodiscard]] inline bool rules_permit(const PlacementRules& rules, const std::string& name,
                                       const NodeDeclaration* node) {
  const bool named = rules.allow.contains(name);
  if (node != nullptr && (node->role == NodeRole::quorum || (node->exclusive && !named))) {
    return false;
  }
  if (unmatched_label(rules, node) != nullptr) return false;
  return !rules.avoid.contains(name) && (rules.allow.empty() || named);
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
