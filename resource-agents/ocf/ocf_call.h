// Calls an OCF resource agent, as the OCF Resource Agent API 1.1 specifies.
#pragma once

#include "resource-agents/ocf/action_files.h"

namespace clusterd::ocf {

struct OcfOutcome {
  ResourceAgentEnded ended;
  bool killed = false;  // processes of the agent may still exist
};

// Runs the agent with a clean environment, and kills it at the action's timeout. An agent that
// exits by itself may leave daemons behind. The detail of the result contains no secret.
[[nodiscard]] OcfOutcome call_ocf_agent(const OcfRequest& request);

}  // namespace clusterd::ocf
