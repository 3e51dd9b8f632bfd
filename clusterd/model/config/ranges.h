// Enforces the ranges of the configuration tables on values that did not pass through the YAML
// loader: client requests, log entries and snapshots.
#pragma once

#include <optional>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns notice::config_invalid_value, with the path of the key, for the first number, string
// length or list length that is out of range. Returns nullopt if all are in range.
[[nodiscard]] std::optional<Notice> check_ranges(const Declarations& declarations);
[[nodiscard]] std::optional<Notice> check_ranges(const Configuration& config);

}  // namespace clusterd
