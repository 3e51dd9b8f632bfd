// The daemon rejects a command that would change nothing, so that the log gets no empty entries.
// For a script such a command has succeeded, because the requested state holds.
#pragma once

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns whether `reply` rejects `request` only because the requested state is already reached.
// It may query the daemon, and returns false if that query fails.
[[nodiscard]] bool is_already_reached(const Options& options, const ControlRequest& request,
                                      const ControlReply& reply);

}  // namespace clusterd::ctl
