#include "fencing/agent/agent_metadata.h"

#include <fmt/core.h>
#include <unistd.h>

#include <utility>

#include "clusterd/os/tool.h"
#include "fencing/agent/agent_call.h"

namespace clusterd::agent {

Result<std::string> agent_metadata(const std::string& agent) {
  const auto program = find_agent(agent, agent_search_path(""));
  if (!program) {
    if (check_device_files({agent}, agent_search_path(""), ::geteuid())) return program.error();
    return Error{program.error().message + "; run `apt install fence-agents` on every node"};
  }
  auto run = run_tool({program.value(), "-o", "metadata"}, Duration(30'000), ToolStderr::discarded);
  if (!run) return run.error().in("cannot read the metadata of agent " + agent);
  if (run.value().succeeded) return std::move(run).value().output;
  return Error{fmt::format("agent {0} returned no metadata; check `{0} -o metadata`", agent)};
}

}  // namespace clusterd::agent
