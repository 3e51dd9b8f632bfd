#include "clusterd/config/write_yaml.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/characters.h"

namespace clusterd::config {
namespace {

// See "Plain Style" in the YAML specification. `in_brackets` is its flow context.
bool needs_yaml_quotes(std::string_view text, bool in_brackets) {
  for (const std::string_view special : {"", "~", "null", "Null", "NULL", "<<", "-", "?"}) {
    if (text == special) return true;
  }
  if (std::string_view(" ,[]{}#&*!|>'\"%@`").find(text.front()) != text.npos) return true;
  if (text.starts_with("- ") || text.starts_with("? ")) return true;
  if (text.ends_with(' ') || text.ends_with(':')) return true;
  if (in_brackets && text.find_first_of(",?[]{}") != text.npos) return true;
  return text.find(": ") != text.npos || text.find(" #") != text.npos || first_odd_character(text);
}

void append_yaml_scalar(std::string& out, std::string_view text, bool in_brackets) {
  if (!needs_yaml_quotes(text, in_brackets)) {
    out += text;
    return;
  }
  constexpr std::string_view kEscaped = "\"\\\n\t\r";
  constexpr std::string_view kEscapes = "\"\\ntr";
  out += '"';
  while (!text.empty()) {
    const std::string_view rest = text;
    const char32_t code = take_character(text);
    const CharacterKind kind = kind_of_character(code);
    if (const std::size_t index = kEscaped.find(rest.front()); index != kEscaped.npos) {
      out += {'\\', kEscapes[index]};
    } else if (kind == CharacterKind::control || kind == CharacterKind::invisible) {
      out += fmt::format("\\u{:04x}", std::uint32_t{code});
    } else {
      out += rest.substr(0, rest.size() - text.size());
    }
  }
  out += '"';
}

bool is_yaml_block(const YamlNode& node) {
  if (node.kind == YamlNode::Kind::map) return !node.children.empty();
  return std::ranges::any_of(node.children,
                             [](const YamlNode& item) { return item.kind == YamlNode::Kind::map; });
}

void append_yaml_line(std::string& out, const YamlNode& node, bool in_brackets) {
  switch (node.kind) {
    case YamlNode::Kind::null:
      out += "null";
      break;
    case YamlNode::Kind::scalar:
      append_yaml_scalar(out, node.text, in_brackets);
      break;
    case YamlNode::Kind::map:
      out += "{}";
      break;
    case YamlNode::Kind::list:
      out += '[';
      for (const YamlNode& item : node.children) {
        if (&item != node.children.data()) out += ", ";
        append_yaml_line(out, item, true);
      }
      out += ']';
      break;
  }
}

// Appends the key and its colon. YAML needs a question mark before a long key.
void append_yaml_key(std::string& out, const YamlNode& key, std::size_t indent) {
  constexpr std::size_t kLongestSimpleKey = 1000;
  const std::size_t start = out.size();
  append_yaml_scalar(out, key.text, false);
  if (out.size() - start > kLongestSimpleKey) {
    out.insert(start, "? ").append("\n").append(indent, ' ');
  }
  out += ':';
}

// Appends the lines of `node`. The first one is already indented.
void append_yaml_block(std::string& out, const YamlNode& node, std::size_t indent) {
  if (!is_yaml_block(node)) {
    append_yaml_line(out, node, false);
    out += '\n';
    return;
  }
  for (std::size_t i = 0; i < node.children.size(); ++i) {
    if (i != 0) out.append(indent, ' ');
    if (node.kind == YamlNode::Kind::list) {
      out += "- ";
    } else {
      append_yaml_key(out, node.children[i++], indent);
      out += is_yaml_block(node.children[i]) ? "\n" + std::string(indent + 2, ' ') : " ";
    }
    append_yaml_block(out, node.children[i], indent + 2);
  }
}

}  // namespace

std::string write_yaml(const YamlNode& root) {
  std::string out;
  append_yaml_block(out, root, 0);
  return out;
}

}  // namespace clusterd::config
