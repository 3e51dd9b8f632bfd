#include "clusterd/ctl/config/ask_nodes.h"

#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/ctl/core/patient_request.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/inquiry.h"
#include "clusterd/os/image_file.h"

namespace clusterd::ctl {

config::NodeFacts ask_nodes(const Options& options, const Questions& questions) {
  config::NodeFacts facts{questions};
  if (questions.empty()) return facts;
  const ControlReply reply = repeat_while_busy(options.timeout, [&] {
    ControlReply one = send_request(options, AskNodes{questions});
    const auto refused = from_bytes<InquiryReport>(one.payload);
    const bool is_busy =
        refused && refused->not_asked && *refused->not_asked == notice::inquiry_too_many;
    return is_busy ? ControlReply{ReplyCode::unavailable, {*refused->not_asked}} : one;
  });
  auto report = from_bytes<InquiryReport>(reply.payload);
  if (reply.code != ReplyCode::done || !report) {
    facts.report.not_asked =
        reply.notices.empty() ? notice::ctl_reply_unreadable() : reply.notices.front();
    return facts;
  }
  facts.report = std::move(*report);
  if (facts.report.not_asked) return facts;
  for (const auto& [key, image] : questions.images) {
    if (const auto found = fingerprint_local_image(image.path, !options.host.empty())) {
      facts.local_images[image.path] = *found;
    }
  }
  return facts;
}

}  // namespace clusterd::ctl
