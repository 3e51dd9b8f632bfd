// Examines the file with the IPMI key of a fence device.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/api/inquiry.h"

namespace clusterd::agent {

// Returns nullopt if the file is no usable secret file. Every call of the agent then fails, and
// reports why. It can block.
[[nodiscard]] std::optional<KgInput> examine_kg_file(const std::string& path);

}  // namespace clusterd::agent
