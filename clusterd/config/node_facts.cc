#include "clusterd/config/node_facts.h"

#include "clusterd/base/serialize.h"
#include "clusterd/notices/inquiry.h"

namespace clusterd::config {

Digest image_key(const VolumeOrder& order) {
  return digest_of(to_bytes(ImageQuestion{order.content.image, order.format}));
}

Notice why_unanswered(const InquiryReport& report, const std::string& node) {
  if (report.not_asked) return *report.not_asked;
  const bool is_online = report.nodes.contains(node) && !report.absent.contains(node);
  return is_online ? notice::inquiry_unanswered(node) : notice::inquiry_node_absent(node);
}

}  // namespace clusterd::config
