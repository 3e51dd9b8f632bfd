#include "fencing/agent/agent_process.h"

#include <utility>

#include "fencing/agent/agent_command.h"

namespace clusterd::agent {

Result<AgentProcess> AgentProcess::spawn(const AgentCall& call, const std::string& search_path) {
  auto command = agent_command(call, search_path);
  if (!command) return command.error();
  SpawnRequest request = std::move(command).value();
  auto spawned = spawn_and_wipe(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  return AgentProcess(std::move(std::get<ChildProcess>(spawned)));
}

void AgentProcess::read_output() {
  process_.read_output([this](std::string_view bytes) { tail_.append(bytes); });
}

AgentProcess::Ended AgentProcess::reap() {
  read_output();
  return process_.reap();
}

}  // namespace clusterd::agent
