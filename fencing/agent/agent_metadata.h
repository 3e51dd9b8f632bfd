// Reads the metadata in which a fence agent describes its options.
#pragma once

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::agent {

// Returns the output of `AGENT -o metadata`: XML, possibly surrounded by Python warnings. Blocks
// for up to 30 seconds, so the daemon must not call it. Fails if the agent is missing or fails.
[[nodiscard]] Result<std::string> agent_metadata(const std::string& agent);

}  // namespace clusterd::agent
