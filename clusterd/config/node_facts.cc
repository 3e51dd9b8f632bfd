#include "clusterd/config/node_facts.h"

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/notices/inquiry.h"

namespace clusterd::config {

Digest image_key(const VolumeOrder& order) {
  return digest_of(to_bytes(ImageQuestion{order.content.image, order.format}));
}

bool is_running_domain(const InquiryReport& report, const std::string& name) {
  return std::ranges::any_of(report.nodes, [&](const auto& node) {
    const auto domain = node.second.domains.find(name);
    return domain != node.second.domains.end() && domain->second.active;
  });
}

Notice why_unanswered(const InquiryReport& report, const std::string& node) {
  if (report.not_asked) return *report.not_asked;
  const bool is_online = report.nodes.contains(node) && !report.absent.contains(node);
  return is_online ? notice::inquiry_unanswered(node) : notice::inquiry_node_absent(node);
}

}  // namespace clusterd::config
