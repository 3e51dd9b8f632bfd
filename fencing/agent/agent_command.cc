#include "fencing/agent/agent_command.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/os/trusted_path.h"
#include "fencing/agent/agent_call.h"
#include "fencing/agent/bmc_description.h"
#include "fencing/agent/bmc_sensors.h"

namespace clusterd::agent {
namespace {

// The agents that are known to need the guard. Every other one gets it too, if it is available.
constexpr auto kGuardedAgents =
    std::to_array<std::string_view>({"fence_apc_snmp", "fence_emerson", "fence_ibmblade",
                                     "fence_intelmodular", "fence_ipdu", "fence_tripplite_snmp"});

// Returns the directory with fencing/helpers/fencing_snmp.py.
Result<std::string> snmp_guard_directory() {
  const std::string guard = helper::sibling_library("fencing_snmp.py");
  if (::access(guard.c_str(), R_OK) != 0) {
    return Error{guard + " is missing; reinstall the clusterd package"};
  }
  if (const auto untrusted = check_path(guard, ::geteuid())) return Error{untrusted->message()};
  return std::filesystem::path(guard).parent_path().string();
}

}  // namespace

Result<SpawnRequest> agent_command(const AgentCall& call, const std::string& search_path) {
  const std::string agent = std::filesystem::path(call.program).filename();
  // Most agents are Python programs, whose deprecation warnings are of no use to an operator.
  SpawnRequest request{{call.program},
                       {"PATH=" + search_path, "LC_ALL=C", "HOME=/root", "PYTHONWARNINGS=ignore",
                        "PYTHONDONTWRITEBYTECODE=1"},
                       call.input.view()};
  if (request.input.find(std::string("\naction=") + kIdentifyAction + "\n") !=
      std::string_view::npos) {
    if (bmc_protocol(agent) == BmcProtocol::ipmi) return guid_query(call, agent, search_path);
    request.command = {helper::sibling_library("describe-redfish")};
    return request;
  }
  const auto guard = snmp_guard_directory();
  if (guard) {
    request.environment.push_back("PYTHONPATH=" + guard.value());
  } else if (std::ranges::count(kGuardedAgents, agent) != 0) {
    return guard.error();
  }
  return request;
}

}  // namespace clusterd::agent
