// Encodes the configuration, and changes to it, as JSON. The keys and the units are those of the
// YAML files, as in "20s" and "4GiB". A key without a value is omitted, unless `null` has a meaning
// for it.
#pragma once

#include <string>

#include "clusterd/model/api/review.h"

namespace clusterd {

// Returns the stored configuration in a form that every local user may read. Domain XML, probe and
// repair commands, HTTP probe paths and confidential fence options are replaced with "[hidden]".
[[nodiscard]] std::string configuration_json(const Configuration& config);

// Returns {"version", "findings", "changes", "through_profile", "consequences", "reserve",
// "blocked_by"}, where "version" is that of `before`. "changes" lists a change of a hidden value,
// but shows neither the old nor the new value.
[[nodiscard]] std::string review_json(const Configuration& before,
                                      const ConfigurationReview& review);

}  // namespace clusterd
