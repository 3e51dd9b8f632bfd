#include "clusterd/web/shown_rows.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

std::string omitted_text(std::size_t count, std::string_view one, std::string_view many,
                         std::string_view command) {
  if (count == 0) return "";
  return fmt::format("{} more {} {} not shown. Run `clusterctl {}`", count, count == 1 ? one : many,
                     count == 1 ? "is" : "are", command);
}

Json first_notices_view(const std::vector<Notice>& notices, std::string_view command) {
  constexpr std::size_t kMaxShownNotices = 6;
  const std::size_t shown = std::min(notices.size(), kMaxShownNotices);
  Json views = Json::array();
  for (std::size_t i = 0; i < shown; ++i) views.push_back(notice_view(notices[i]));
  if (shown == notices.size()) return views;
  views.push_back(
      {{"code", "omitted"},
       {"message", omitted_text(notices.size() - shown, "message", "messages", command)}});
  return views;
}

}  // namespace clusterd::web
