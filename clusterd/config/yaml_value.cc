#include "clusterd/config/yaml_value.h"

#include <fmt/core.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/exceptions.h>
#include <yaml-cpp/parser.h>

#include <algorithm>
#include <set>
#include <sstream>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"
#include "clusterd/config/quantity.h"

namespace clusterd {

struct YamlNode {
  enum class Kind : std::uint8_t { null, scalar, list, map };
  Kind kind = Kind::null;
  int line = 1;
  int column = 1;
  std::string text;                // empty unless the node is a scalar
  std::vector<YamlNode> children;  // in a map, keys and values alternate
};

namespace {

constexpr std::size_t kMaxYamlDepth = 32;

Place place_at(const std::string& file, const YAML::Mark& mark) {
  if (mark.is_null()) return {file, 1, 1};
  return {file, mark.line + 1, mark.column + 1};
}

Place end_of(const std::string& file, const std::string& text) {
  const auto lines = 1 + std::count(text.begin(), text.end(), '\n');
  const std::size_t last_line = text.rfind('\n') + 1;
  return {file, static_cast<int>(lines), static_cast<int>(text.size() - last_line) + 1};
}

// Builds the tree of a file from the parser's events, and rejects unsupported features. YAML::Load
// would need a second pass for these checks, and its nodes are slower to build.
class TreeBuilder final : public YAML::EventHandler {
 public:
  TreeBuilder(const std::string& file, const std::string& text, ConfigErrors& errors)
      : file_(file), end_(end_of(file, text)), errors_(errors) {}

  YamlNode take() { return std::move(root_); }

  // Returns the position of the mark. A mark in the document end marker, which root() appends, is
  // mapped to the end of the text.
  [[nodiscard]] Place place_of(const YAML::Mark& mark) const {
    Place place = place_at(file_, mark);
    return place.line <= end_.line ? place : end_;
  }

  // Rejects a second document by throwing. Recording an error would not be enough: at a stray
  // comma, yaml-cpp reports empty documents in an endless loop.
  void OnDocumentStart(const YAML::Mark& mark) override {
    if (++documents_ == 2) {
      throw YAML::ParserException(mark, "unexpected second document or stray comma");
    }
  }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark& mark, YAML::anchor_t anchor) override {
    reject_anchor_and_tag(mark, "", anchor);
    add(mark, YamlNode::Kind::null);
  }
  void OnAlias(const YAML::Mark& mark, YAML::anchor_t) override {
    fail(mark, "aliases are not supported: repeat the value or use a profile");
  }
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                const std::string& text) override {
    reject_anchor_and_tag(mark, tag, anchor);
    add(mark, YamlNode::Kind::scalar).text = text;
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                       YAML::EmitterStyle::value) override {
    reject_anchor_and_tag(mark, tag, anchor);
    enter(mark, YamlNode::Kind::list);
  }
  void OnSequenceEnd() override { open_.pop_back(); }
  void OnMapStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                  YAML::EmitterStyle::value) override {
    reject_anchor_and_tag(mark, tag, anchor);
    enter(mark, YamlNode::Kind::map);
  }
  void OnMapEnd() override { open_.pop_back(); }

 private:
  void fail(const YAML::Mark& mark, const std::string& message) {
    errors_.push_back({place_of(mark), message});
  }
  void reject_anchor_and_tag(const YAML::Mark& mark, const std::string& tag,
                             YAML::anchor_t anchor) {
    if (anchor != 0) fail(mark, "anchors are not supported: repeat the value or use a profile");
    // yaml-cpp reports the tag "?" or "!" for a node without an explicit tag.
    if (tag.size() > 1) fail(mark, "tags are not supported: " + sanitize_text(tag, 80));
  }
  // Only the innermost open node grows, so the pointers to the enclosing nodes remain valid.
  YamlNode& add(const YAML::Mark& mark, YamlNode::Kind kind) {
    YamlNode& node = open_.empty() ? root_ : open_.back()->children.emplace_back();
    const Place place = place_of(mark);
    node.kind = kind;
    node.line = place.line;
    node.column = place.column;
    return node;
  }
  void enter(const YAML::Mark& mark, YamlNode::Kind kind) {
    open_.push_back(&add(mark, kind));
    if (open_.size() > kMaxYamlDepth) throw YAML::ParserException(mark, "nested too deeply");
  }

  const std::string& file_;
  const Place end_;
  ConfigErrors& errors_;
  YamlNode root_;
  std::vector<YamlNode*> open_;
  int documents_ = 0;
};

std::string in_quotes(const std::string& input) {
  return fmt::format("\"{}\"", sanitize_line(input, 40));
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
      return invalid("duration", "a number and a unit, such as 500ms, 10s, 2m or 1h");
    case schema::Kind::size:
      return invalid("size", "a whole number and a unit, such as 4GiB");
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
      return "invalid path: expected an absolute path, which starts with /";
    case schema::Kind::address:
      return invalid("address", "an IPv4 or IPv6 address");
    case schema::Kind::network:
      return invalid("network", "CIDR notation without host bits, such as 192.0.2.0/24");
    case schema::Kind::text:
    case schema::Kind::implied:
      break;
  }
  return invalid("value", "text");
}

bool has_syntax(const std::string& input, schema::Kind kind) {
  if (kind == schema::Kind::name) return is_name(input);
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
  places_->emplace(path_, place_);
}

std::optional<YamlValue> YamlValue::root(const std::string& file, const std::string& text,
                                         ConfigErrors& errors, Places& places) {
  const std::size_t before = errors.size();
  TreeBuilder builder(file, text, errors);
  try {
    // Without a document end marker, the parser accepts an unclosed quote at the end of the file.
    const bool ends_with_newline = !text.empty() && text.back() == '\n';
    std::istringstream in(text + (ends_with_newline ? "...\n" : "\n...\n"));
    YAML::Parser parser(in);
    while (parser.HandleNextDocument(builder)) {
    }
    if (errors.size() != before) return std::nullopt;
    return YamlValue(std::make_shared<YamlNode>(builder.take()), file, "", errors, places);
  } catch (const YAML::Exception& problem) {
    const bool open = problem.msg == YAML::ErrorMsg::DOC_IN_SCALAR;
    errors.push_back(
        {builder.place_of(problem.mark), open ? "a quoted string before this point is not closed"
                                              : sanitize_text(problem.msg, 200)});
  }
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
  // Groups the known keys by the part before the first dot: "a.b" becomes groups["a"]["b"], and a
  // key "a" without a dot becomes groups["a"][""].
  std::map<std::string, Keys> groups;
  for (const auto& [key, visit] : known) {
    const std::size_t dot = key.find('.');
    groups[key.substr(0, dot)].emplace(dot == key.npos ? "" : key.substr(dot + 1), visit);
  }
  const auto expected = [&] {
    std::string names;
    for (const auto& [name, group] : groups) add_to_list(names, name);
    return names;
  };
  if (!is_map()) {
    error("expected a mapping; valid keys: " + expected());
    return false;
  }
  std::set<std::string> seen;
  for (std::size_t i = 0; i < node_->children.size(); i += 2) {
    const YamlValue key = child(node_->children[i], path_);
    const std::string& name = node_->children[i].text;
    const auto group = groups.find(name);
    if (group == groups.end()) {
      key.error(fmt::format("unknown key {}: expected one of {}", in_quotes(name), expected()));
    } else if (!seen.insert(name).second) {
      key.error("duplicate key " + in_quotes(name));
    } else if (const auto plain = group->second.find(""); plain != group->second.end()) {
      plain->second(child(node_->children[i + 1], path_of(name)));
    } else {
      child(node_->children[i + 1], path_of(name)).keys(group->second);
    }
  }
  return true;
}

bool YamlValue::entries(const std::function<void(const std::string&, const YamlValue&)>& visit,
                        bool text_keys) const {
  if (!is_map()) {
    error("expected a mapping with names as keys");
    return false;
  }
  std::set<std::string> seen;
  for (std::size_t i = 0; i < node_->children.size(); i += 2) {
    const YamlValue key = child(node_->children[i], path_);
    const YamlNode& value = node_->children[i + 1];
    const std::string& name = node_->children[i].text;
    if (text_keys && !key.text(schema::formats::text(limits::kName))) continue;
    if (!text_keys && !is_name(name)) {
      key.error(syntax_error(name, schema::Kind::name));
    } else if (!seen.insert(name).second) {
      key.error("duplicate key " + in_quotes(name));
    } else {
      // Errors about an object point to its name, not to its first key.
      YamlValue object = child(value, path_of(name));
      if (value.kind != YamlNode::Kind::scalar) object.place_ = key.place_;
      (*places_)[object.path_] = object.place_;
      visit(name, object);
    }
  }
  return true;
}

bool YamlValue::items(const Visit& visit) const {
  if (node_->kind != YamlNode::Kind::list) {
    error("expected a list");
    return false;
  }
  std::size_t index = 0;
  for (const YamlNode& item : node_->children) {
    visit(child(item, fmt::format("{}[{}]", path_, index++)));
  }
  return true;
}

std::optional<std::string> YamlValue::scalar() const {
  if (node_->kind == YamlNode::Kind::scalar) return node_->text;
  error(is_null() ? "a value is required" : "expected a single value, not a list or a mapping");
  return std::nullopt;
}

std::optional<std::string> YamlValue::text(const schema::Format& format) const {
  auto input = scalar();
  if (!input) return std::nullopt;
  if (input->empty()) {
    error("must not be empty");
  } else if (input->size() > format.max) {
    error(fmt::format("too long ({} bytes): expected at most {} bytes", input->size(), format.max));
  } else if (has_control(*input)) {
    error("must not contain control characters");
  } else if (!has_syntax(*input, format.kind)) {
    error(syntax_error(*input, format.kind));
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
  error(fmt::format("invalid value {}: expected one of {}", in_quotes(*input), joined(choices)));
  return std::nullopt;
}

}  // namespace clusterd
