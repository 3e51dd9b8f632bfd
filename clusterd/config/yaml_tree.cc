#include "clusterd/config/yaml_tree.h"

#include <fmt/core.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/exceptions.h>
#include <yaml-cpp/parser.h>

#include <algorithm>
#include <map>
#include <set>
#include <span>
#include <sstream>
#include <utility>

#include "clusterd/base/text.h"

namespace clusterd::config {
namespace {

constexpr std::size_t kMaxYamlDepth = 32;
constexpr std::string_view kYamlMergeTag = "tag:yaml.org,2002:merge";  // yq writes `!!merge <<`
constexpr std::string_view kYamlStringTag = "tag:yaml.org,2002:str";

[[noreturn]] void reject_yaml_node(const YamlNode& node, const std::string& message) {
  YAML::Mark mark;
  mark.line = node.line - 1;
  mark.column = node.column - 1;
  throw YAML::ParserException(mark, message);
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

// Builds the trees from the parser's events, and throws YAML::ParserException at the first problem.
// YAML::Load would accept recursive aliases, ignore merge keys and be slower.
class TreeBuilder final : public YAML::EventHandler {
 public:
  TreeBuilder(const std::string& file, const std::string& text, AliasBudget& budget)
      : text_(text), end_(place_of(file, text, text.size())), budget_(budget) {}

  std::vector<YamlNode> take() { return std::move(documents_); }

  // Returns the position of the mark. A mark in the appended document end marker is mapped to the
  // end of the text.
  [[nodiscard]] Place place_at(const YAML::Mark& mark) const {
    if (mark.is_null()) return {end_.file, 1, 1};
    return mark.line < end_.line ? Place{end_.file, mark.line + 1, mark.column + 1} : end_;
  }

  // yaml-cpp starts another document at any text that does not fit into the current one. At a stray
  // comma, it would report empty documents in an endless loop.
  void OnDocumentStart(const YAML::Mark& mark) override {
    const std::size_t at = std::min(static_cast<std::size_t>(mark.pos), text_.size());
    const bool is_marked = mark.column == 0 && trimmed(text_.substr(at, 4)) == "---";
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
    remember(add(mark, YamlNode::Kind::null, ""), anchor);
  }
  void OnAlias(const YAML::Mark& mark, YAML::anchor_t anchor) override {
    const auto found = anchors_.find(anchor);
    if (found == anchors_.end()) {
      throw YAML::ParserException(mark, "recursive alias: a value cannot contain itself");
    }
    YamlNode& node = add(mark, found->second.kind, "");
    charge(found->second, open_.size(), node);
    node.text = found->second.text;
    node.children = found->second.children;
  }
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t anchor,
                const std::string& text) override {
    const bool is_merge_key = text == "<<" && (tag == "?" || tag == kYamlMergeTag);
    const bool is_known_tag = is_merge_key || tag == kYamlStringTag;
    YamlNode& node = add(mark, YamlNode::Kind::scalar, is_known_tag ? "" : tag);
    node.text = text;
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
    YamlNode& node = open_.empty() ? root_ : open_.back().node->children.emplace_back();
    const Place place = place_at(mark);
    node.kind = kind;
    node.line = place.line;
    node.column = place.column;
    return node;
  }
  void enter(YamlNode& node, YAML::anchor_t anchor) {
    open_.push_back({&node, anchor});
    if (open_.size() > kMaxYamlDepth) reject_yaml_node(node, "nested too deeply");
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
    if (depth > kMaxYamlDepth) reject_yaml_node(origin, "nested too deeply");
    const std::size_t cost = AliasBudget::kPerValue + node.text.size();
    if (cost > budget_.left) {
      reject_yaml_node(origin, fmt::format("aliases expand to more than {} MiB: use a profile",
                                           AliasBudget::kLimit >> 20));
    }
    budget_.left -= cost;
    for (const YamlNode& child : node.children) charge(child, depth + 1, origin);
  }

  const std::string& text_;
  const Place end_;
  AliasBudget& budget_;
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
  return sanitize_text(message, 200);
}

}  // namespace

std::optional<std::vector<YamlNode>> parse_yaml_documents(const std::string& file, std::string text,
                                                          AliasBudget& budget,
                                                          ConfigErrors& errors) {
  // The parser's offsets do not count a byte order mark.
  if (text.starts_with("\xEF\xBB\xBF")) text.erase(0, 3);
  TreeBuilder builder(file, text, budget);
  try {
    // Without a document end marker, the parser accepts an unclosed quote at the end of the file.
    std::istringstream in(text + (text.ends_with('\n') ? "...\n" : "\n...\n"));
    YAML::Parser parser(in);
    while (parser.HandleNextDocument(builder)) {
    }
    return builder.take();
  } catch (const YAML::Exception& problem) {
    errors.push_back({builder.place_at(problem.mark), describe_yaml_problem(problem.msg)});
  }
  return std::nullopt;
}

}  // namespace clusterd::config
