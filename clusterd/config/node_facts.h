// What the nodes have answered to the questions of a plan (model/api/inquiry.h).
#pragma once

#include <map>
#include <string>

#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/vm/volume.h"

namespace clusterd::config {

// The default value stands for a plan that has asked nothing.
struct NodeFacts {
  Questions asked{};
  InquiryReport report{};
  std::map<std::string, ImageFingerprint> local_images{};  // as clusterctl finds them, by path
};

// Returns the key of an image in Questions and Answers.
[[nodiscard]] Digest image_key(const VolumeOrder& order);

// Returns whether a node has reported an active domain with this name.
[[nodiscard]] bool is_running_domain(const InquiryReport& report, const std::string& name);

// Returns why a question that was asked has no answer from this node.
[[nodiscard]] Notice why_unanswered(const InquiryReport& report, const std::string& node);

}  // namespace clusterd::config
