// The options of a fence device against what its agent says of itself.
#pragma once

#include <string>

#include "clusterd/config/yaml_value.h"
#include "clusterd/model/declarations.h"

namespace clusterd {

// Appends an error if the agent does not switch power; else for every option that it does not know,
// that has an unfit value, that is not an operator's, or that it needs and nobody gave, and for a
// `timeout` in which it cannot switch. `metadata` is what the agent prints, possibly with warnings
// around it. `path` is the device's ("fence_devices.bmc-n1"); its places are known. Source:
// https://github.com/ClusterLabs/fence-agents/blob/main/doc/FenceAgentAPI.md
void check_agent_options(const std::string& path, const FenceDevice& device,
                         const std::string& metadata, const Places& places, ConfigErrors& errors);

}  // namespace clusterd
