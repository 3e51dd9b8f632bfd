#include "tests/scenario/pattern.h"

#include <algorithm>

namespace clusterd::scenario {
namespace {

bool has_parameter(const NoticeDefinition& definition, const std::string& name) {
  return std::ranges::count(definition.parameters, name) != 0;
}

void check_parameter(const std::set<std::string>& codes, const std::string& name) {
  static const std::vector<NoticeDefinition> kCatalog = notice_catalog();
  if (std::ranges::none_of(kCatalog, [&](const auto& one) { return has_parameter(one, name); })) {
    throw Failure("no notice has the parameter '{}'", name);
  }
  for (const std::string& code : codes) {
    if (has_parameter(*find_notice(code), name)) continue;
    throw Failure("the notice {} has no parameter '{}'", code, name);
  }
}

bool has_value(const NoticeTree& argument, const std::string& value) {
  const auto equals = [&](const NoticeTree& tree) { return render(tree) == value; };
  return equals(argument) || (argument.part->kind == NoticePartKind::list &&
                              std::ranges::any_of(argument.children, equals));
}

bool holds_notices(const NoticeTree& tree) {
  return tree.part->kind == NoticePartKind::notice ||
         std::ranges::any_of(tree.children, holds_notices);
}

// Puts nested notices in brackets, because a pattern can only follow one of them.
std::string tree_pattern(const NoticeTree& tree) {
  std::string own = tree.part->code;
  std::string nested;
  for (const NoticeTree& child : tree.children) {
    if (child.part->kind == NoticePartKind::notice) {
      nested += fmt::format(" [{}]", tree_pattern(child));
    } else if (holds_notices(child)) {
      nested += tree_pattern(child);
    } else if (const std::string value = render(child); value.find(' ') == value.npos) {
      own += fmt::format(" {}={}", child.name, value);
    } else {
      own += fmt::format(" {}=\"{}\"", child.name, value);
    }
  }
  return own + nested;
}

}  // namespace

Pattern::Pattern(const Words& words, std::size_t from) {
  for (std::size_t i = from; i < words.size(); ++i) {
    if (!terms_.empty() && words[i].find('=') != std::string::npos) {
      Term& term = terms_.back();
      check_parameter(term.codes, term.arguments.emplace_back(key_and_value(words[i])).first);
      continue;
    }
    Term& term = terms_.emplace_back();
    if (words[i] != "any") term.codes = name_set(words[i]);
    for (const std::string& code : term.codes) {
      if (find_notice(code) == nullptr) throw Failure("unknown notice code '{}'", code);
    }
  }
}

bool Pattern::Term::matches(const NoticeTree& tree) const {
  if (tree.part->kind != NoticePartKind::notice) return false;
  if (!codes.empty() && !codes.contains(tree.part->code)) return false;
  return std::ranges::all_of(arguments, [&](const auto& wanted) {
    return std::ranges::any_of(tree.children, [&](const NoticeTree& argument) {
      return argument.name == wanted.first && has_value(argument, wanted.second);
    });
  });
}

// Returns whether the terms starting at `term` match the tree or one of its descendants.
bool Pattern::contains(const NoticeTree& tree, std::size_t term) const {
  const bool here = terms_[term].matches(tree);
  if (here && term + 1 == terms_.size()) return true;
  return std::ranges::any_of(tree.children, [&](const NoticeTree& child) {
    return (here && contains(child, term + 1)) || contains(child, term);
  });
}

bool Pattern::matches(const Notice& notice) const {
  return terms_.empty() || contains(tree_of(notice), 0);
}

std::string pattern_of(const Notice& notice) {
  return tree_pattern(tree_of(notice));
}

}  // namespace clusterd::scenario
