// Validates the options of a fence device against the metadata of its agent.
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/config/yaml_value.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

// Appends an error if the agent does not control power. Otherwise appends an error for each
// unknown, invalid, reserved or missing option, and for a `timeout` that is too short. `metadata`
// is the output of the agent's `metadata` action: XML that may be surrounded by warnings. `path` is
// the device's key in the configuration, such as "fence_devices.bmc-n1". Metadata format:
// https://github.com/ClusterLabs/fence-agents/blob/main/doc/FenceAgentAPI.md
void check_agent_options(const std::string& path, const FenceDevice& device,
                         const std::string& metadata, const Places& places, ConfigErrors& errors);

// Returns the options in `metadata`, each with its valid values if these are fixed. The result is
// empty if the metadata is invalid.
[[nodiscard]] std::map<std::string, std::set<std::string>> list_agent_options(
    const std::string& metadata);

}  // namespace clusterd::config
