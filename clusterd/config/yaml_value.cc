#include "clusterd/config/yaml_value.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "clusterd/base/characters.h"
#include "clusterd/base/ip_address.h"
#include "clusterd/base/spelling.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/quantity.h"

namespace clusterd::config {

namespace {

// A position takes about 250 bytes, and a few aliases can expand to millions of values.
constexpr std::size_t kMaxPlaces = 500'000;

// Returns " with a tab (U+0009)" or the like, or an empty string.
std::string odd_character_note(const std::string& input) {
  const auto odd = first_odd_character(input);
  return odd ? " with " + character_name(*odd) : "";
}

std::string in_quotes(const std::string& input) {
  return fmt::format("\"{}\"{}", sanitize_line(input, 40), odd_character_note(input));
}

// Returns the error for a word that is none of the `known` ones.
std::string unknown_word_error(const char* problem, const std::string& input,
                               std::span<const std::string_view> known) {
  std::string hint;
  const std::string_view before_colon = std::string_view(input).substr(0, input.find(':'));
  if (before_colon != input && std::ranges::find(known, before_colon) != known.end()) {
    hint = " (put a space after the colon)";
  } else if (const auto nearest = nearest_word(input, known)) {
    hint = fmt::format(" (did you mean \"{}\"?)", *nearest);
  }
  return fmt::format("{} {}{}: expected one of {}", problem, in_quotes(input), hint, joined(known));
}

// Explains why a text is no mapping. It does not repeat the text, which can be a password.
std::string found_instead(const YamlNode& node) {
  if (node.kind == YamlNode::Kind::list) return ", not a list";
  const auto odd = first_odd_character(node.text);
  if (odd) return ", not a text with " + character_name(*odd);
  return node.text.find(':') == node.text.npos ? "" : ", with a space after each colon";
}

// Returns the error for input that does not have the syntax of `kind`.
std::string syntax_error(const std::string& input, schema::Kind kind) {
  const auto invalid = [&](const char* noun, const char* expected) {
    return fmt::format("invalid {} {}: expected {}", noun, in_quotes(input), expected);
  };
  switch (kind) {
    case schema::Kind::count:
      return invalid("number", "a whole number");
    case schema::Kind::duration:
      return invalid("duration", "a number and a unit, such as 500ms, 10s, 1h30m or 7d");
    case schema::Kind::size:
      return invalid("size", "a number and a binary unit, such as 512MiB, 4GiB or 4G");
    case schema::Kind::factor:
      return invalid("factor", "a number with at most three decimals, such as 1.5");
    case schema::Kind::percent:
      return invalid("percentage", "a whole number and %, such as 50%");
    case schema::Kind::name:
      return invalid("name",
                     "at most 63 letters, digits, '.', '_' and '-', starting with a letter "
                     "or a digit");
    case schema::Kind::path:
      // The input is not repeated, because under `secrets` it can be the password itself.
      return fmt::format("invalid path{}: expected an absolute path, which starts with /",
                         odd_character_note(input));
    case schema::Kind::address:
      return invalid("address", "an IPv4 or IPv6 address");
    case schema::Kind::network:
      return invalid("network", "CIDR notation without host bits, such as 192.0.2.0/24");
    case schema::Kind::host:
      return invalid("address",
                     "a host name, or an IPv4 or IPv6 address without brackets and a port");
    case schema::Kind::label:
      return invalid("label",
                     "a name of at most 63 letters, digits, '.', '_' and '-', which may follow a "
                     "domain in lower case and a slash, as in example.com/team (but not vm/ or "
                     "node/)");
    case schema::Kind::label_value:
    case schema::Kind::text:
    case schema::Kind::implied:
      break;
  }
  return invalid("value", "text");
}

bool has_syntax(const std::string& input, schema::Kind kind) {
  if (kind == schema::Kind::name) return is_name(input);
  if (kind == schema::Kind::label) return is_label(input);
  if (kind == schema::Kind::host) return is_name(input) || IpAddress::parse(input);
  if (kind == schema::Kind::path) return input.starts_with('/');
  if (kind == schema::Kind::address) return IpAddress::parse(input).has_value();
  return kind != schema::Kind::network || IpNetwork::parse(input).has_value();
}

}  // namespace

YamlValue::YamlValue(std::shared_ptr<const YamlNode> node, std::string file, std::string path,
                     ConfigErrors& errors, Places& places)
    : node_(std::move(node)),
      place_{std::move(file), node_->line, node_->column},
      path_(std::move(path)),
      errors_(&errors),
      places_(&places) {
  add_alias(path_);
}

void YamlValue::add_alias(const std::string& path) const {
  if (places_->size() < kMaxPlaces) places_->try_emplace(path, place_);
}

std::optional<std::vector<YamlValue>> YamlValue::documents(const std::string& file,
                                                           std::string text, YamlSession& session,
                                                           ConfigErrors& errors, Places& places) {
  auto trees = parse_yaml_documents(file, std::move(text), session, errors);
  if (!trees) return std::nullopt;
  std::vector<YamlValue> values;
  for (YamlNode& tree : *trees) {
    values.push_back({std::make_shared<YamlNode>(std::move(tree)), file, "", errors, places});
  }
  return values;
}

std::optional<YamlValue> YamlValue::root(const std::string& file, const std::string& text,
                                         ConfigErrors& errors, Places& places) {
  YamlSession session;
  const auto all = documents(file, text, session, errors, places);
  if (!all) return std::nullopt;
  if (all->empty()) return YamlValue(std::make_shared<YamlNode>(), file, "", errors, places);
  if (all->size() == 1) return all->front();
  all->at(1).error("this file must be one document: remove the --- before this line");
  return std::nullopt;
}

bool YamlValue::is_null() const {
  return node_->kind == YamlNode::Kind::null;
}
bool YamlValue::is_map() const {
  return node_->kind == YamlNode::Kind::map;
}

bool YamlValue::is_list() const {
  return node_->kind == YamlNode::Kind::list;
}

YamlValue YamlValue::child(const YamlNode& node, std::string path) const {
  return {std::shared_ptr<const YamlNode>(node_, &node), place_.file, std::move(path), *errors_,
          *places_};
}

void YamlValue::error(const std::string& message) const {
  if (errors_->count_if_full()) return;
  errors_->push_back({place_, (path_.empty() ? "" : path_ + ": ") + message});
}

std::string YamlValue::path_of(std::string_view key) const {
  return path_.empty() ? std::string(key) : fmt::format("{}.{}", path_, key);
}

std::optional<YamlValue> YamlValue::find(std::string_view key) const {
  const std::string_view head = key.substr(0, key.find('.'));
  for (std::size_t i = 0; is_map() && i < node_->children.size(); i += 2) {
    if (node_->children[i].text != head) continue;
    const YamlValue value = child(node_->children[i + 1], path_of(head));
    return head == key ? value : value.find(key.substr(head.size() + 1));
  }
  return std::nullopt;
}

bool YamlValue::keys(const Keys& known) const {
  // The known key "a.b" is the key b in the mapping a.
  const auto expected = [&] {
    std::set<std::string_view> names;
    for (const auto& [key, visit] : known)
      names.insert({key.data(), std::min(key.find('.'), key.size())});
    return std::vector(names.begin(), names.end());
  };
  const auto keys_inside = [&](const std::string& name) {
    Keys inner;
    const std::string prefix = name + ".";
    for (auto at = known.lower_bound(prefix); at != known.end(); ++at) {
      if (!at->first.starts_with(prefix)) break;
      inner.emplace(at->first.substr(prefix.size()), at->second);
    }
    return inner;
  };
  if (!is_map() && !is_null()) {
    error(fmt::format("expected a mapping{}; valid keys: {}", found_instead(*node_),
                      joined(expected())));
    return false;
  }
  std::set<std::string_view> seen;
  for (std::size_t i = 0; i < node_->children.size(); i += 2) {
    const YamlNode& key = node_->children[i];
    const std::string& name = key.text;
    const auto plain = known.find(name);
    const Keys inner = plain == known.end() ? keys_inside(name) : Keys();
    if (name.find('.') != name.npos || (plain == known.end() && inner.empty())) {
      if (errors_->count_if_full()) continue;
      child(key, path_).error(unknown_word_error("unknown key", name, expected()));
    } else if (!seen.insert(name).second) {
      child(key, path_).error("duplicate key " + in_quotes(name));
    } else if (plain != known.end()) {
      plain->second(child(node_->children[i + 1], path_of(name)));
    } else {
      child(node_->children[i + 1], path_of(name)).keys(inner);
    }
  }
  return true;
}

bool YamlValue::entries(const std::function<void(const std::string&, const YamlValue&)>& visit,
                        const schema::Format& key_format) const {
  if (!is_map() && !is_null()) {
    error("expected a mapping with names as keys" + found_instead(*node_));
    return false;
  }
  std::set<std::string> seen;
  for (std::size_t i = 0; i < node_->children.size(); i += 2) {
    const YamlValue key = child(node_->children[i], path_);
    const YamlNode& value = node_->children[i + 1];
    const std::string& name = node_->children[i].text;
    if (key_format.kind == schema::Kind::text && !key.text(key_format)) continue;
    if (!has_syntax(name, key_format.kind)) {
      key.error(syntax_error(name, key_format.kind));
    } else if (!seen.insert(name).second) {
      key.error("duplicate key " + in_quotes(name));
    } else {
      // Errors about an object point to its name, not to its first key.
      YamlValue object = child(value, path_of(name));
      if (value.kind != YamlNode::Kind::scalar) object.place_ = key.place_;
      const bool is_object = path_.find('.') == path_.npos;
      if (is_object || places_->size() < kMaxPlaces) (*places_)[object.path_] = object.place_;
      visit(name, object);
    }
  }
  return true;
}

void YamlValue::items(const Visit& visit) const {
  if (!is_list() && !is_null()) return visit(child(*node_, path_));
  std::size_t index = 0;
  for (const YamlNode& item : node_->children) {
    visit(child(item, fmt::format("{}[{}]", path_, index++)));
  }
}

std::optional<std::string> YamlValue::scalar() const {
  if (node_->kind == YamlNode::Kind::scalar) return node_->text;
  error(is_null() ? "a value is required" : "expected a single value, not a list or a mapping");
  return std::nullopt;
}

// Returns the character that shows that a text without quotes was altered by pasting. It would
// become a part of a password, an address or a label. A description affects no decision.
std::optional<char32_t> YamlValue::pasted_character() const {
  if (!node_->is_bare || path_.ends_with(".description")) return std::nullopt;
  for (std::string_view rest = node_->text; !rest.empty();) {
    const bool is_first = rest.size() == node_->text.size();
    const char32_t code = take_character(rest);
    const CharacterKind kind = kind_of_character(code);
    const bool replaces_syntax = kind == CharacterKind::quote || kind == CharacterKind::dash;
    if (kind == CharacterKind::invisible || (is_first && replaces_syntax)) return code;
  }
  return std::nullopt;
}

std::optional<bool> YamlValue::boolean() const {
  const auto input = scalar();
  if (!input) return std::nullopt;
  const std::string word = lower_ascii(*input);
  for (const char* yes : {"true", "yes", "on", "y", "1"}) {
    if (word == yes) return true;
  }
  for (const char* no : {"false", "no", "off", "n", "0"}) {
    if (word == no) return false;
  }
  error(fmt::format("invalid boolean {}: expected true or false", in_quotes(*input)));
  return std::nullopt;
}

std::optional<std::string> YamlValue::text(const schema::Format& format) const {
  auto input = scalar();
  if (!input) return std::nullopt;
  if (input->empty() && format.kind != schema::Kind::label_value) {
    error("must not be empty");
  } else if (input->size() > format.max) {
    error(fmt::format("too long ({} bytes): expected at most {} bytes", input->size(), format.max));
  } else if (has_control(*input)) {
    error("must not contain control characters");
  } else if (!has_syntax(*input, format.kind)) {
    error(syntax_error(*input, format.kind));
  } else if (const auto pasted = pasted_character()) {
    error(fmt::format("the text has {}: replace it, or put the text in straight quotes to keep it",
                      character_name(*pasted)));
  } else {
    return input;
  }
  return std::nullopt;
}

std::optional<std::uint64_t> YamlValue::number(const schema::Format& format) const {
  const auto input = scalar();
  if (!input) return std::nullopt;
  const auto value = parse_quantity(*input, format.kind);
  if (!value) {
    error(syntax_error(*input, format.kind));
  } else if (!format.contains(*value)) {
    error(fmt::format("{} is out of range: expected {}{} to {}", in_quotes(*input),
                      format.allows_zero ? format_quantity(0, format.kind) + ", or " : "",
                      format_quantity(format.min, format.kind),
                      format_quantity(format.max, format.kind)));
    return std::nullopt;
  }
  return value;
}

std::optional<std::size_t> YamlValue::choice(std::span<const std::string_view> choices) const {
  const auto input = scalar();
  if (!input) return std::nullopt;
  const auto found = std::find(choices.begin(), choices.end(), *input);
  if (found != choices.end()) return static_cast<std::size_t>(found - choices.begin());
  if (!errors_->count_if_full()) error(unknown_word_error("invalid value", *input, choices));
  return std::nullopt;
}

}  // namespace clusterd::config
