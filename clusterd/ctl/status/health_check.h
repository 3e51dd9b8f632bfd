// `clusterctl health`: a check that follows the conventions of monitoring plugins.
#pragma once

#include <cstdint>

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// The values are the exit codes of a monitoring plugin.
enum class PluginStatus : std::uint8_t { ok = 0, warning = 1, critical = 2, unknown = 3 };

[[nodiscard]] Commands health_commands();

}  // namespace clusterd::ctl
