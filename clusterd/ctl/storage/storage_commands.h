// `clusterctl storage`: shows the declared storage and its volumes, and deletes unused volumes.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Commands storage_commands();

}  // namespace clusterd::ctl
