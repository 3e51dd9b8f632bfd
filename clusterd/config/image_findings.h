// The findings about the images of a change, from the answers of the nodes (R44).
#pragma once

#include <vector>

#include "clusterd/config/node_facts.h"
#include "clusterd/model/config/check.h"

namespace clusterd::config {

// Returns an error for each image of `orders` that cannot be copied, and for each volume of `kept`
// whose image has been replaced since it was filled. An image that was not checked, or whose volume
// may exist already, gets a warning. Sets the fingerprints of `orders`. `next` is the configuration
// after the change.
[[nodiscard]] std::vector<Finding> image_findings(const Configuration& next,
                                                  std::vector<VolumeOrder>& orders,
                                                  const std::vector<VolumeOrder>& kept,
                                                  const NodeFacts& facts);

}  // namespace clusterd::config
