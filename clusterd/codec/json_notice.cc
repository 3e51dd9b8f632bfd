#include "clusterd/codec/json_notice.h"

#include <nlohmann/json.hpp>

#include "clusterd/base/rfc3339.h"
#include "clusterd/codec/json_object.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/render.h"

namespace clusterd {
namespace {

using nlohmann::ordered_json;

ordered_json tree_json(const NoticeTree& tree);

ordered_json arguments_json(const NoticeTree& tree) {
  ordered_json args = ordered_json::object();
  for (const NoticeTree& argument : tree.children) args[argument.name] = tree_json(argument);
  return args;
}

ordered_json notice_object(const NoticeTree& tree) {
  return {{"code", tree.part->code}, {"args", arguments_json(tree)}, {"message", render(tree)}};
}

ordered_json tree_json(const NoticeTree& tree) {
  const NoticePart& part = *tree.part;
  switch (part.kind) {
    case NoticePartKind::absent:
      break;
    case NoticePartKind::text:
      return std::string(part.text);
    case NoticePartKind::number:
    case NoticePartKind::duration:
      return part.number;
    case NoticePartKind::bytes:
      return static_cast<std::uint64_t>(part.number);
    case NoticePartKind::time:
      return format_time(ClusterTime{part.number});
    case NoticePartKind::list: {
      ordered_json elements = ordered_json::array();
      for (const NoticeTree& element : tree.children) elements.push_back(tree_json(element));
      return elements;
    }
    case NoticePartKind::notice:
      return notice_object(tree);
  }
  return nullptr;
}

}  // namespace

void describe(JsonObject& out, const Notice& notice) {
  // The JSON does not distinguish numbers, sizes and durations, so only the text can be read.
  if (Notice* read = out.target(notice)) {
    *read = notice::external_message(out.input().at("message").get<std::string>());
    return;
  }
  const NoticeTree tree = tree_of(notice);
  out.component("Notice", "A reason, an alarm or a rejection.");
  out("code", tree.part->code, "An identifier of the condition.");
  out("args", arguments_json(tree), "The values that the message refers to, by name.");
  out("message", render(tree), "Text for people. The wording may change.");
}

ordered_json notice_json(const Notice& notice) {
  return notice_object(tree_of(notice));
}

ordered_json notice_json(const std::optional<Notice>& notice) {
  return notice ? notice_json(*notice) : ordered_json();
}

ordered_json notice_json(const std::vector<Notice>& notices) {
  ordered_json all = ordered_json::array();
  for (const Notice& notice : notices) all.push_back(notice_json(notice));
  return all;
}

}  // namespace clusterd
