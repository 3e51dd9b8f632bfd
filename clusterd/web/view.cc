#include "clusterd/web/view.h"

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/web/notice_text.h"

namespace clusterd::web {

Json notice_view(const Notice& notice) {
  return {{"code", notice.code()}, {"message", web_text(notice)}};
}

Json notice_view(const std::optional<Notice>& notice) {
  return notice ? notice_view(*notice) : Json();
}

Json notices_view(const std::vector<Notice>& notices) {
  Json views = Json::array();
  for (const Notice& notice : notices) views.push_back(notice_view(notice));
  return views;
}

const VmReport* find_vm(const StatusReport& status, const std::string& name) {
  const auto found = std::ranges::lower_bound(status.vms, name, {}, &VmReport::name);
  return found == status.vms.end() || found->name != name ? nullptr : &*found;
}

const NodeReport* find_node(const StatusReport& status, const std::string& name) {
  const auto found = std::ranges::find(status.nodes, name, &NodeReport::name);
  return found == status.nodes.end() ? nullptr : &*found;
}

}  // namespace clusterd::web
