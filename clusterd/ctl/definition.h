// `clusterctl vm export` and `vm diff`: the domain XML with the changes made while the VM ran.
#pragma once

#include "clusterd/ctl/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command vm_export_command();
[[nodiscard]] Command vm_diff_command();

}  // namespace clusterd::ctl
