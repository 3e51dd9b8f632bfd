#include "clusterd/domain/xml_diff.h"

#include <fmt/core.h>

#include <algorithm>
#include <dtl/dtl.hpp>
#include <map>
#include <pugixml.hpp>
#include <utility>
#include <vector>

#include "clusterd/base/text.h"

namespace clusterd::domain {
namespace {

// No domain that libvirt accepts is nested as deeply, apart from a very long backing chain.
constexpr std::size_t kMaxDiffDepth = 256;
constexpr const char* kMask = "[hidden]";

struct DiffLine {
  std::string exact;  // is compared
  std::string shown;  // is printed
  std::vector<std::string> masked{};

  friend bool operator==(const DiffLine& a, const DiffLine& b) { return a.exact == b.exact; }
};

// Returns whether the text and the `value` of the element, and of those inside it, can be
// credentials: HTTP cookies, data for the guest's provisioning, and raw arguments for QEMU.
bool holds_credentials(const pugi::xml_node& element) {
  const std::string_view name = element.name();
  if (name == "cookie" || name == "oemStrings") return true;
  if (name == "sysinfo") return std::string_view(element.attribute("type").value()) == "fwcfg";
  // Applications choose their own names in <metadata>. libvirt's <secret> is only a reference.
  const std::string lower = lower_ascii(name);
  const auto endings = {":commandline", ":override", "secret", "key",
                        "password",     "passwd",    "token"};
  return std::ranges::any_of(endings, [&](const char* ending) { return lower.ends_with(ending); });
}

bool mentions_credentials(std::string_view text) {
  const std::string lower = lower_ascii(text);
  const auto words = {"passw", "token", "secret=", "key="};
  return std::any_of(words.begin(), words.end(),
                     [&](const char* word) { return lower.find(word) != lower.npos; });
}

void add_text(DiffLine& line, const std::string& text, bool hidden = false) {
  line.exact += text;
  line.shown += hidden ? kMask : text;
  if (hidden) line.masked.push_back(text);
}

void add_attributes(DiffLine& line, const pugi::xml_node& element, bool confidential) {
  std::multimap<std::string, std::string> attributes;
  for (const auto& attribute : element.attributes()) {
    attributes.emplace(attribute.name(), attribute.value());
  }
  for (const auto& [name, value] : attributes) {
    const bool is_password = name != "passwdValidTo" && mentions_credentials(name);
    add_text(line, " " + name + "='");
    add_text(line, value, is_password || name == "query" || (confidential && name == "value"));
    add_text(line, "'");
  }
}

void add_lines(std::vector<DiffLine>& lines, const pugi::xml_node& node, std::size_t depth,
               bool confidential) {
  const std::string indent(2 * depth, ' ');
  const std::string name = node.name();
  const auto add_content = [&](DiffLine& line, const pugi::xml_node& text) {
    add_text(line, trimmed(text.value()), confidential || mentions_credentials(text.value()));
  };
  DiffLine line{indent, indent};
  if (node.type() != pugi::node_element || depth > kMaxDiffDepth) {
    add_content(line, node);
    return lines.push_back(std::move(line));
  }
  confidential = confidential || holds_credentials(node) || mentions_credentials(name);
  add_text(line, "<" + name);
  add_attributes(line, node, confidential);
  const auto first = node.first_child();
  add_text(line, first ? ">" : "/>");
  if (first && first == node.last_child() && first.type() != pugi::node_element) {
    add_content(line, first);
  } else if (first) {
    lines.push_back(std::exchange(line, {indent, indent}));
    for (const auto& child : node.children()) add_lines(lines, child, depth + 1, confidential);
  }
  if (first) add_text(line, "</" + name + ">");
  lines.push_back(std::move(line));
}

std::vector<DiffLine> lines_of(std::string_view xml) {
  if (xml.empty()) return {};
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return {{std::string(xml), "[invalid XML]"}};
  std::vector<DiffLine> lines;
  for (const auto& element : document.children()) add_lines(lines, element, 0, false);
  return lines;
}

}  // namespace

std::string xml_diff(std::string_view before, std::string_view after) {
  dtl::Diff<DiffLine> diff(lines_of(before), lines_of(after));
  diff.compose();
  diff.composeUnifiedHunks();
  std::string text;
  for (const auto& hunk : diff.getUniHunks()) {
    text += fmt::format("@@ -{},{} +{},{} @@\n", hunk.a, hunk.b, hunk.c, hunk.d);
    for (const auto* part : {&hunk.common[0], &hunk.change, &hunk.common[1]}) {
      for (const auto& [line, edit] : *part) {
        text += edit.type == dtl::SES_ADD ? '+' : edit.type == dtl::SES_DELETE ? '-' : ' ';
        text += sanitize_line(line.shown) + "\n";
      }
    }
  }
  return text;
}

std::vector<std::string> masked_values(std::string_view xml) {
  std::vector<std::string> values;
  for (const DiffLine& line : lines_of(xml)) {
    values.insert(values.end(), line.masked.begin(), line.masked.end());
  }
  return values;
}

}  // namespace clusterd::domain
