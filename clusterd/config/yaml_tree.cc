#include "clusterd/config/yaml_tree.h"

#include <fmt/core.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/exceptions.h>
#include <yaml-cpp/parser.h>

#include <algorithm>
#include <istream>
#include <map>
#include <set>
#include <span>
#include <tuple>
#include <utility>

#include "clusterd/base/characters.h"
#include "clusterd/base/text.h"
#include "clusterd/config/yaml_input.h"

namespace clusterd::config {
namespace {

constexpr std::string_view kYamlMergeTag = "tag:yaml.org,2002:merge";  // yq writes `!!merge <<`
constexpr std::string_view kYamlStringTag = "tag:yaml.org,2002:str";

struct RejectedYamlNode {
  int line;
  int column;
  std::string message;
};

[[noreturn]] void reject_yaml_node(const YamlNode& node, const std::string& message) {
  throw RejectedYamlNode{node.line, node.column, message};
}

// Removes the entries of a mapping whose key satisfies `matches`, and returns their keys and
// values.
template <class Predicate>
std::vector<YamlNode> extract_yaml_entries(YamlNode& map, const Predicate& matches) {
  std::vector<YamlNode> extracted;
  std::vector<YamlNode> all = std::exchange(map.children, {});
  for (std::size_t i = 0; i + 1 < all.size(); i += 2) {
    std::vector<YamlNode>& into = matches(all[i]) ? extracted : map.children;
    into.push_back(std::move(all[i]));
    into.push_back(std::move(all[i + 1]));
  }
  return extracted;
}

// Replaces the key `<<` of a mapping with the entries that it merges. The mapping's own keys take
// precedence, and then those of earlier sources (https://yaml.org/type/merge.html).
void expand_merge_key(YamlNode& map) {
  const auto is_merge_key = [](const YamlNode& key) { return key.is_merge_key; };
  if (std::none_of(map.children.begin(), map.children.end(), is_merge_key)) return;
  std::vector<YamlNode> merge = extract_yaml_entries(map, is_merge_key);
  if (merge.empty()) return;
  if (merge.size() > 2) {
    reject_yaml_node(merge[2], "duplicate merge key: write <<: [*first, *second]");
  }
  const bool is_list = merge[1].kind == YamlNode::Kind::list;
  std::set<std::string> present;
  std::size_t noted = 0;
  for (YamlNode& source : is_list ? std::span(merge[1].children) : std::span(&merge[1], 1)) {
    if (source.kind != YamlNode::Kind::map) {
      reject_yaml_node(source, "only mappings can be merged: write <<: *name or <<: [*a, *b]");
    }
    for (; noted < map.children.size(); noted += 2) present.insert(map.children[noted].text);
    // A duplicate key within one source is kept, so that the reader reports it.
    const auto is_new = [&](const YamlNode& key) { return !present.contains(key.text); };
    for (YamlNode& node : extract_yaml_entries(source, is_new)) {
      map.children.push_back(std::move(node));
    }
  }
}

// yaml-cpp turns the escapes \_ and \N, which PyYAML writes, into the last byte of their character.
std::string with_whole_characters(std::string_view text) {
  std::string whole;
  for (std::size_t good = 0; (good = utf8_prefix(text)) < text.size();) {
    whole.append(text.substr(0, good)).append({'\xc2', text[good]});
    text.remove_prefix(good + 1);
  }
  return whole.append(text);
}

// The text of a file in the form that yaml-cpp needs.
struct PreparedYaml {
  PreparedYaml(const std::string& file, std::string given) : text(std::move(given)) {
    // The parser's offsets do not count a byte order mark.
    if (text.starts_with("\xEF\xBB\xBF")) text.erase(0, 3);
    // It does not know the carriage return as a line break, so a comment would never end.
    for (auto at = text.find('\r'); at != text.npos; at = text.find('\r', at + 1)) {
      if (text[at + 1] != '\n') text[at] = '\n';
    }
    end = place_of(file, text, text.size());
    // Without a start marker, it queues a whole JSON document, which might be a key.
    if (text.starts_with('{')) {
      text.insert(0, "--- ");
      added_columns = 4;
    }
    // Without an end marker, it accepts an unclosed quote at the end of the file.
    text += text.ends_with('\n') ? "...\n" : "\n...\n";
  }

  // Returns the position of the mark in the file. The end marker is mapped to the end of the file.
  [[nodiscard]] std::pair<int, int> position_of(const YAML::Mark& mark) const {
    if (mark.is_null()) return {1, 1};
    if (mark.line >= end.line) return {end.line, end.column};
    return {mark.line + 1, std::max(mark.column + 1 - (mark.line == 0 ? added_columns : 0), 1)};
  }

  // Returns an empty line if the text has none with this number.
  [[nodiscard]] std::string_view line(int number) const {
    std::string_view rest = text;
    for (; number > 1 && !rest.empty(); --number) rest.remove_prefix(rest.find('\n') + 1);
    return number == 1 ? rest.substr(0, rest.find_first_of("\r\n")) : "";
  }

  std::string text;
  Place end;
  int added_columns = 0;  // in the first line
};

// Builds the trees from the parser's events, and throws at the first problem.
// YAML::Load would accept recursive aliases, ignore merge keys and be slower.
class TreeBuilder final : public YAML::EventHandler {
 public:
  TreeBuilder(const PreparedYaml& yaml, YamlInput& input, YamlSession& session)
      : yaml_(yaml), input_(input), session_(session) {}

  std::vector<YamlNode> take() { return std::move(documents_); }
  [[nodiscard]] const YAML::Mark& last_mark() const { return last_mark_; }

  // yaml-cpp starts another document at any text that does not fit into the current one. At a stray
  // comma, it would report empty documents in an endless loop.
  void OnDocumentStart(const YAML::Mark& mark) override {
    const std::size_t at = std::min(static_cast<std::size_t>(mark.pos), yaml_.text.size());
    const bool is_marked = mark.column == 0 && trimmed(yaml_.text.substr(at, 4)) == "---";
    if (std::exchange(started_, true) && !is_marked) {
      throw YAML::ParserException(
          mark, "wrong indentation or stray comma; another document must start with ---");
    }
    anchors_.clear();
  }
  void OnDocumentEnd() override {
    if (root_.kind == YamlNode::Kind::map) {
      extract_yaml_entries(root_, [](const YamlNode& key) { return key.text.starts_with("x-"); });
    }
    if (root_.kind != YamlNode::Kind::null) documents_.push_back(std::move(root_));
    root_ = {};
  }
  void OnNull(const YAML::Mark& mark, YAML::anchor_t anchor) override {
    YamlNode& node = add(mark, YamlNode::Kind::null, "");
    // The mark of an empty value is that of the next token, which may be lines later.
    const YamlNode* parent = open_.empty() ? nullptr : open_.back().node;
    if (parent && parent->kind == YamlNode::Kind::map && parent->children.size() % 2 == 0) {
      const YamlNode& key = parent->children[parent->children.size() - 2];
      if (key.line != node.line) std::tie(node.line, node.column) = std::pair(key.line, key.column);
    }
    remember(node, anchor);
  }
  void OnAlias(const YAML::Mark& mark, YAML::anchor_t anchor) override {
    const auto found = anchors_.find(anchor);
    if (found == anchors_.end()) {
      throw YAML::ParserException(mark, "recursive alias: a value cannot contain itself");
    }
    YamlNode& node = add(mark, found->second.kind, "");
    charge(found->second, open_.size(), node);
    node.text = found->second.text;
    node.is_bare = found->second.is_bare;
    node.children = found->second.children;
  }
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                const std::string& text) override {
    const bool is_merge_key = text == "<<" && (tag == "?" || tag == kYamlMergeTag);
    const bool is_known_tag = is_merge_key || tag == kYamlStringTag;
    YamlNode& node = add(mark, YamlNode::Kind::scalar, is_known_tag ? "" : tag);
    node.text = with_whole_characters(text);
    node.is_bare = session_.checks_bare_text && tag == "?";
    node.is_merge_key = is_merge_key;
    remember(node, anchor);
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                       YAML::EmitterStyle::value) override {
    enter(add(mark, YamlNode::Kind::list, tag), anchor);
  }
  void OnSequenceEnd() override { leave(); }
  void OnMapStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                  YAML::EmitterStyle::value) override {
    enter(add(mark, YamlNode::Kind::map, tag), anchor);
  }
  void OnMapEnd() override {
    expand_merge_key(*open_.back().node);
    leave();
  }

 private:
  struct OpenNode {
    YamlNode* node;
    YAML::anchor_t anchor;
  };

  // Only the innermost open node grows, so the pointers to the enclosing nodes remain valid.
  YamlNode& add(const YAML::Mark& mark, YamlNode::Kind kind, const std::string& tag) {
    // yaml-cpp reports the tag "?" or "!" for a node without an explicit tag.
    if (tag.size() > 1) {
      throw YAML::ParserException(mark, "tags are not supported: " + sanitize_text(tag, 80));
    }
    input_.note_progress();
    last_mark_ = mark;
    if (!open_.empty()) check_room_in(*open_.back().node);
    YamlNode& node = open_.empty() ? root_ : open_.back().node->children.emplace_back();
    node.kind = kind;
    std::tie(node.line, node.column) = yaml_.position_of(mark);
    if (session_.values_left == 0) {
      exceed(node, fmt::format("the files have more than {} keys and values", kMaxYamlValues));
    }
    --session_.values_left;
    return node;
  }
  void check_room_in(const YamlNode& parent) {
    const std::size_t per_item = parent.kind == YamlNode::Kind::map ? 2 : 1;
    if (parent.children.size() < per_item * limits::kElements) return;
    exceed(parent, fmt::format("too many items: expected at most {}", limits::kElements));
  }
  [[noreturn]] void exceed(const YamlNode& node, const std::string& message) {
    session_.is_over_limit = true;
    reject_yaml_node(node, message);
  }
  static void check_depth(std::size_t depth, const YamlNode& node) {
    if (depth <= kMaxYamlDepth) return;
    reject_yaml_node(node, fmt::format("nested too deeply: the limit is {} levels", kMaxYamlDepth));
  }
  void enter(YamlNode& node, YAML::anchor_t anchor) {
    open_.push_back({&node, anchor});
    check_depth(open_.size(), node);
  }
  void leave() {
    const OpenNode closed = open_.back();
    open_.pop_back();
    remember(*closed.node, closed.anchor);
  }
  // An anchor is known only when its value is complete, so no alias can form a cycle.
  void remember(const YamlNode& node, YAML::anchor_t anchor) {
    if (anchor == YAML::NullAnchor) return;
    charge(node, open_.size(), node);
    anchors_[anchor] = node;
  }
  // Deducts a copy of `node` below `depth` levels from the budget. Errors point to `origin`.
  void charge(const YamlNode& node, std::size_t depth, const YamlNode& origin) {
    check_depth(depth, origin);
    const std::size_t cost = kAliasBytesPerValue + node.text.size();
    if (cost > session_.alias_bytes_left) {
      exceed(origin, fmt::format("aliases expand to more than {} MiB: use a profile",
                                 kMaxAliasBytes >> 20));
    }
    session_.alias_bytes_left -= cost;
    for (const YamlNode& child : node.children) charge(child, depth + 1, origin);
  }

  const PreparedYaml& yaml_;
  YamlInput& input_;
  YamlSession& session_;
  YAML::Mark last_mark_;
  std::vector<YamlNode> documents_;
  YamlNode root_;
  std::vector<OpenNode> open_;
  std::map<YAML::anchor_t, YamlNode> anchors_;  // of the current document
  bool started_ = false;
};

std::string describe_yaml_problem(const std::string& message) {
  if (message == YAML::ErrorMsg::DOC_IN_SCALAR) {
    return "a quoted string before this point is not closed";
  }
  if (message.starts_with(YAML::ErrorMsg::UNKNOWN_ANCHOR)) {
    return "unknown anchor: define it with &name earlier in the same document, or quote the value";
  }
  if (message == YAML::ErrorMsg::MAP_VALUE) {
    return "unexpected colon: check the indentation and the colon of the previous line, or put the "
           "value in quotes";
  }
  if (message == YAML::ErrorMsg::END_OF_MAP || message == YAML::ErrorMsg::END_OF_SEQ) {
    return "wrong indentation, or text after a closing quote or bracket";
  }
  if (message == YAML::ErrorMsg::END_OF_MAP_FLOW)
    return "a comma or } is missing before this point";
  if (message == YAML::ErrorMsg::END_OF_SEQ_FLOW)
    return "a comma or ] is missing before this point";
  return sanitize_text(message, 200);
}

// The parser reports only the consequence of a wrong character, often in the next line.
std::string explain_yaml_problem(const PreparedYaml& yaml, int line, const std::string& message) {
  const std::string_view text = yaml.line(line);
  if (text.substr(0, text.find_first_not_of(" \t")).find('\t') != text.npos) {
    return "a tab in the indentation: YAML allows only spaces there";
  }
  if (text.starts_with("```")) return "a Markdown fence: remove the lines with ```";
  for (const int suspect : {line, line - 1}) {
    const std::string_view whole = yaml.line(suspect);
    const auto odd = first_odd_character(whole.substr(0, whole.find('#')));
    if (!odd) continue;
    return fmt::format("{}. Line {} has {}", describe_yaml_problem(message), suspect,
                       character_name(*odd));
  }
  return describe_yaml_problem(message);
}

}  // namespace

std::optional<std::vector<YamlNode>> parse_yaml_documents(const std::string& file, std::string text,
                                                          YamlSession& session,
                                                          ConfigErrors& errors) {
  const PreparedYaml yaml(file, std::move(text));
  YamlInput input(yaml.text);
  TreeBuilder builder(yaml, input, session);
  try {
    std::istream in(&input);
    YAML::Parser parser(in);
    while (parser.HandleNextDocument(builder)) {
    }
    return builder.take();
  } catch (const RejectedYamlNode& rejected) {
    errors.push_back({{file, rejected.line, rejected.column}, rejected.message});
  } catch (const YAML::Exception& problem) {
    const auto [line, column] = yaml.position_of(problem.mark);
    errors.push_back({{file, line, column}, explain_yaml_problem(yaml, line, problem.msg)});
  } catch (const YamlInput::TooFarAhead&) {
    const auto [line, column] = yaml.position_of(builder.last_mark());
    errors.push_back({{file, line, column},
                      "the next value or comment is too long, or nested too deeply: check for an "
                      "unclosed quote or bracket"});
  }
  return std::nullopt;
}

}  // namespace clusterd::config
