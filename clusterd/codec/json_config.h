// JSON of the configuration and of changes to it. The shapes are documented in docs/api.md and
// held by a test. Times are in milliseconds, sizes in bytes, factors in thousandths.
#pragma once

#include <string>

#include "clusterd/model/review.h"

namespace clusterd {

// Returns the stored configuration in a form that every local user may read. Domain XML, probe and
// repair commands, HTTP probe paths and confidential fence options are replaced with "[hidden]".
[[nodiscard]] std::string configuration_json(const Configuration& config);

// {"version", "findings", "changes", "through_profile", "consequences", "reserve", "brake"};
// `version` is the one that the review was made for. "changes" lists a change of a hidden value,
// but shows neither the old nor the new value.
[[nodiscard]] std::string review_json(const Configuration& before,
                                      const ConfigurationReview& review);

}  // namespace clusterd
