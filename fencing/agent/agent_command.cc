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

// These agents are unsafe without fencing_snmp.py. Any other one still fences without the modules.
constexpr auto kGuardedAgents =
    std::to_array<std::string_view>({"fence_apc_snmp", "fence_emerson", "fence_ibmblade",
                                     "fence_intelmodular", "fence_ipdu", "fence_tripplite_snmp"});

// Returns the directory with the modules of fencing/helpers that extend the agents' libraries.
Result<std::string> agent_module_directory() {
  const auto directory = std::filesystem::path(helper::sibling_library("fencing.py")).parent_path();
  for (const char* name : {"agent_library.py", "fencing.py", "fencing_snmp.py", "snmp.conf"}) {
    const std::string file = directory / name;
    if (::access(file.c_str(), R_OK) != 0) {
      return Error{file + " is missing; reinstall the clusterd package"};
    }
    if (const auto untrusted = check_path(file, ::geteuid())) return Error{untrusted->message()};
  }
  return directory.string();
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
  const auto modules = agent_module_directory();
  if (modules) {
    request.environment.push_back("PYTHONPATH=" + modules.value());
  } else if (std::ranges::count(kGuardedAgents, agent) != 0) {
    return modules.error();
  }
  return request;
}

}  // namespace clusterd::agent
