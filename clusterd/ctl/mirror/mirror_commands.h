// `clusterctl mirror` and `clusterctl wait mirror`.
#pragma once

#include <string>

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Commands mirror_commands();
[[nodiscard]] Command wait_mirror_command();

// Returns the section `mirrors` of a configuration file. `mirrors` must not be empty.
[[nodiscard]] std::string mirrors_yaml(const MirrorDeclarations& mirrors);

}  // namespace clusterd::ctl
