#include "fencing/agent/agent_command.h"

#include <algorithm>
#include <filesystem>
#include <string>
#include <string_view>

#include "clusterd/os/child_process.h"
#include "fencing/agent/agent_call.h"
#include "tests/support/catch.h"

namespace agent_command_test {

using clusterd::agent::AgentCall;

TEST_CASE("agent command: an SNMP agent imports the guard instead of its library") {
  constexpr std::string_view kPrefix = "PYTHONPATH=";
  AgentCall call;
  call.program = "/usr/sbin/fence_apc_snmp";
  call.input.append("plug=1\naction=status\n");
  const auto command = agent_command(call, "/usr/sbin");
  REQUIRE(command);
  CHECK(std::ranges::any_of(command.value().environment, [&](const std::string& variable) {
    return variable.starts_with(kPrefix) &&
           std::filesystem::exists(variable.substr(kPrefix.size()) + "/fencing_snmp.py");
  }));
}

TEST_CASE("agent command: identifying a BMC puts no password into the arguments") {
  for (const std::string agent : {"fence_ipmilan", "fence_redfish"}) {
    AgentCall call;
    call.program = "/usr/sbin/" + agent;
    call.input.append("ip=192.0.2.1\nusername=admin\npassword=hunter2\naction=identify\n");
    const auto command = agent_command(call, "/usr/sbin");
    REQUIRE(command);
    const clusterd::SpawnRequest& request = command.value();
    CHECK(request.command.front() != call.program);
    for (const std::string& word : request.command) {
      CHECK(word.find("hunter2") == std::string::npos);
    }
  }
}

}  // namespace agent_command_test
