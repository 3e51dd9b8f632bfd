// Takes from clusterd-receiver everything but the descriptors that it has open.
#pragma once

#include "clusterd/base/result.h"

namespace clusterd::site {

// Moves the process into an empty network namespace and an empty root directory, and changes its
// user to kReceiverUser, or to the user nobody if that does not exist. It needs root, a single
// thread, and a writable working directory. After a failure the process must exit.
[[nodiscard]] Status enter_sandbox();

}  // namespace clusterd::site
