#include "fencing/agent/agent_metadata.h"

#include <unistd.h>

#include <utility>

#include "clusterd/adapters/process/tool.h"
#include "fencing/agent/agent_call.h"

namespace clusterd {

Result<std::string> agent_metadata(const std::string& agent) {
  const auto program = find_agent(agent, agent_search_path(""));
  if (!program) {
    if (check_device_files({agent}, agent_search_path(""), ::geteuid())) return program.error();
    return Error{program.error().message + ": `apt install fence-agents`, on every node"};
  }
  // The name is one plain word, the folder one of PATH.
  auto output = output_of("'" + program.value() + "' -o metadata", 10);
  if (output) return std::move(*output);
  return Error{"agent " + agent + " does not describe itself: look at `" + agent + " -o metadata`"};
}

}  // namespace clusterd
