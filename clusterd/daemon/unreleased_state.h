// Recognizes a state directory from before release 0.1.0, whose layout no release can read.
#pragma once

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::node_daemon {

// Fails with the upgrade step if `state_dir` has such a state. Changes no file. A state that is
// missing, unreadable or damaged passes, because the node can receive it from the others (R11).
[[nodiscard]] Status refuse_unreleased_state(const std::string& state_dir);

}  // namespace clusterd::node_daemon
