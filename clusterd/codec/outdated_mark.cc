#include "clusterd/codec/outdated_mark.h"

#include "clusterd/codec/json_object.h"
#include "clusterd/notices/outdated.h"

namespace clusterd {

std::optional<Notice> outdated_mark_of(const ControlReply& reply) {
  if (reply.notices.empty() || reply.notices.back() != notice::outdated) return std::nullopt;
  return reply.notices.back();
}

std::string with_outdated_key(std::string json, const std::optional<Notice>& mark) {
  if (!mark || !json.starts_with('{')) return json;
  const char* const separator = json.starts_with("{}") ? "" : ",";
  json.insert(1, R"("outdated":)" + JsonObject::encode(*mark) + separator);
  return json;
}

}  // namespace clusterd
