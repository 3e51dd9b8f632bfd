// A filter with a mistyped name must not look like a filter without results.
#pragma once

#include <optional>
#include <string>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns a failed reply unless `vm` and `node` are each empty, in the status or in the history. A
// deleted object is thus known for as long as it has events. Also returns a query that has failed.
[[nodiscard]] std::optional<ControlReply> check_known_names(const Options& options,
                                                            const std::string& vm,
                                                            const std::string& node = {});

}  // namespace clusterd::ctl
