#include "clusterd/notices/render.h"

#include <fmt/args.h>
#include <fmt/format.h>

#include <algorithm>
#include <span>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/notices/task_title.h"

namespace clusterd {
namespace {

// The notices of this version nest at most five levels deep. The limit is for hostile input.
constexpr int kMaxDepth = 12;

NoticeTree take_tree(std::span<const NoticePart>& rest, int depth) {
  static constexpr NoticePartKind kNotice = NoticePartKind::notice;
  NoticeTree tree{&rest.front()};
  rest = rest.subspan(1);
  if (tree.part->kind != kNotice && tree.part->kind != NoticePartKind::list) return tree;
  if (depth == kMaxDepth) rest = {};
  while (!rest.empty() && std::ssize(tree.children) < tree.part->number) {
    tree.children.push_back(take_tree(rest, depth + 1));
  }
  if (tree.part->kind != kNotice) return tree;
  const NoticeDefinition* known = find_notice(tree.part->code);
  const bool named = known != nullptr && known->parameters.size() == tree.children.size();
  for (std::size_t i = 0; i < tree.children.size(); ++i) {
    tree.children[i].name = named ? known->parameters[i] : std::to_string(i);
  }
  return tree;
}

// Returns an upper bound for the text of any real notice. A template may use an argument several
// times, so the text of a hostile notice could otherwise grow exponentially with its depth.
std::size_t max_text_size(const NoticeTree& tree) {
  constexpr std::size_t kMaxTemplate = 1024;
  constexpr std::size_t kMaxUses = 4;
  std::size_t size = kMaxUses * (kMaxTemplate + tree.part->text.size());
  for (const NoticeTree& child : tree.children) size += max_text_size(child);
  return size;
}

// An argument, rendered once.
struct Argument {
  explicit Argument(const NoticeTree& tree) : number(tree.part->number) {
    if (tree.part->kind != NoticePartKind::list) {
      texts.push_back(render(tree));
    } else {
      for (const NoticeTree& element : tree.children) texts.push_back(render(element));
    }
  }

  std::int64_t number;
  std::vector<std::string> texts;  // the value, or the elements of a list
};

std::string join(const std::vector<std::string>& texts, std::string_view separator = ", ") {
  return fmt::format("{}", fmt::join(texts, separator));
}

// Implements the format specifications that render.h and task_title.h describe.
std::string format_argument(const Argument& argument, std::string_view spec) {
  if (spec.starts_with('*')) return join(argument.texts, spec.substr(1));
  const std::string value = join(argument.texts);
  if (spec == "task") return task_title(value);
  const std::size_t bar = spec.find('|');
  if (spec.starts_with('?')) {
    spec = value.empty() ? std::string_view() : spec.substr(1);
  } else if (bar != spec.npos) {
    spec = argument.number == 1 ? spec.substr(0, bar) : spec.substr(bar + 1);
  } else {
    return value;
  }
  std::string text(spec);
  if (const std::size_t at = text.find('%'); at != text.npos) text.replace(at, 1, value);
  return text;
}

}  // namespace
}  // namespace clusterd

template <>
struct fmt::formatter<clusterd::Argument> {
  auto parse(format_parse_context& context) {
    const auto end = std::find(context.begin(), context.end(), '}');
    spec = std::string_view(context.begin(), end);
    return end;
  }
  auto format(const clusterd::Argument& argument, format_context& context) const {
    return fmt::format_to(context.out(), "{}", clusterd::format_argument(argument, spec));
  }

  std::string_view spec;
};

namespace clusterd {
namespace {

std::string render_notice(const NoticeTree& tree) {
  const std::string& code = tree.part->code;
  const NoticeDefinition* known = find_notice(code);
  if (known == nullptr || known->parameters.size() != tree.children.size()) {
    std::vector<std::string> texts;
    for (const NoticeTree& child : tree.children) texts.push_back(render(child));
    return texts.empty() ? code : fmt::format("{} ({})", code, join(texts));
  }
  fmt::dynamic_format_arg_store<fmt::format_context> arguments;
  for (const NoticeTree& child : tree.children) {
    arguments.push_back(fmt::arg(child.name.c_str(), Argument(child)));
  }
  std::string text = fmt::vformat(known->text, arguments);
  const std::size_t limit = max_text_size(tree);
  if (text.size() > limit) text.resize(utf8_prefix(std::string_view(text).substr(0, limit)));
  return text;
}

}  // namespace

NoticeTree tree_of(const Notice& notice) {
  static const NoticePart kAbsent;
  std::span<const NoticePart> rest = notice.parts;
  return rest.empty() ? NoticeTree{&kAbsent} : take_tree(rest, 0);
}

std::string render(const NoticeTree& tree) {
  const NoticePart& part = *tree.part;
  switch (part.kind) {
    case NoticePartKind::absent:
      break;
    case NoticePartKind::text:
      return sanitize_line(part.text);  // only a template may begin a line
    case NoticePartKind::number:
      return std::to_string(part.number);
    case NoticePartKind::bytes:
      return format_size(static_cast<std::uint64_t>(part.number));
    case NoticePartKind::duration:
      return format_duration(Duration(part.number));
    case NoticePartKind::time:
      return format_time(ClusterTime{part.number});
    case NoticePartKind::list:
      return join(Argument(tree).texts);
    case NoticePartKind::notice:
      return render_notice(tree);
  }
  return {};
}

std::string render(const Notice& notice) {
  return render(tree_of(notice));
}

std::string render(const std::optional<Notice>& notice) {
  return notice ? render(*notice) : std::string();
}

}  // namespace clusterd
