// Repeats a request that the daemon has refused only because other commands keep it busy.
#pragma once

#include <functional>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Sleeps for a random time that grows with `attempt`, to at most half a second. Commands that have
// failed together then do not try again together.
void back_off(unsigned attempt);

// Returns the first reply of `send` that is no such refusal, or the last one after `limit`.
[[nodiscard]] ControlReply repeat_while_busy(Duration limit,
                                             const std::function<ControlReply()>& send);

}  // namespace clusterd::ctl
