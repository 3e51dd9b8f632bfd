// Chooses the program and the environment of one call of a fence agent.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/child_process.h"
#include "fencing/agent/agent_call.h"

namespace clusterd::agent {

// Returns the request that runs `call`, which must outlive it. The environment may contain a
// password. Fails if one of fencing/helpers is needed, and is missing or not trustworthy.
[[nodiscard]] Result<SpawnRequest> agent_command(const AgentCall& call,
                                                 const std::string& search_path);

}  // namespace clusterd::agent
