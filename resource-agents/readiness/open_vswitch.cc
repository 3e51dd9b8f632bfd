#include "resource-agents/readiness/open_vswitch.h"

#include <sstream>
#include <utility>
#include <vector>

#include "clusterd/os/tool.h"

namespace clusterd::readiness {
namespace {

// All three queries together must end within kResourceCheckTimeout.
constexpr Duration kQueryTimeout{800};

std::optional<std::set<std::string>> query_names(std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), "ovs-vsctl");
  const auto result = run_tool(std::move(arguments), kQueryTimeout, ToolStderr::discarded);
  if (!result || !result.value().succeeded) return std::nullopt;
  std::set<std::string> names;
  std::istringstream lines(result.value().output);
  for (std::string name; lines >> name;) names.insert(name);
  return names;
}

}  // namespace

std::optional<std::set<std::string>> open_vswitch_ports(const std::string& bridge) {
  const auto parent = query_names({"--", "br-to-parent", bridge});
  if (!parent || parent->size() != 1) return std::nullopt;
  auto ports = query_names({"--", "list-ifaces", *parent->begin()});
  const auto internal =
      query_names({"--bare", "--columns=name", "find", "Interface", "type=internal"});
  if (!ports || !internal) return std::nullopt;
  std::erase_if(*ports, [&](const std::string& name) { return internal->contains(name); });
  return ports;
}

}  // namespace clusterd::readiness
