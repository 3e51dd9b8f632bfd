#include "clusterd/base/notice.h"

#include <algorithm>

namespace clusterd {

std::string_view Notice::code() const {
  return parts.empty() ? std::string_view() : parts.front().code;
}

bool Notice::contains(NoticeCode wanted) const {
  return std::ranges::any_of(parts,
                             [&](const NoticePart& part) { return part.code == wanted.name; });
}

namespace notice_detail {

void add_part(Notice& to, NoticePartKind kind, std::int64_t number, std::string_view text) {
  NoticePart& part = to.parts.emplace_back(NoticePart{.kind = kind, .number = number});
  (kind == NoticePartKind::notice ? part.code : part.text).assign(text);
}

void add_nested(Notice& to, const Notice& nested) {
  if (nested.parts.empty()) return add_part(to, NoticePartKind::absent, 0);
  to.parts.insert(to.parts.end(), nested.parts.begin(), nested.parts.end());
}

}  // namespace notice_detail
}  // namespace clusterd
