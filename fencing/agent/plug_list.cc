#include "fencing/agent/plug_list.h"

#include <fmt/core.h>

#include <algorithm>
#include <sstream>

#include "clusterd/base/text.h"
#include "fencing/agent/redact.h"
#include "fencing/agent/round.h"

namespace clusterd::agent {
namespace {

constexpr std::size_t kMaxPlugsShown = 10;
constexpr std::size_t kMaxPlugListBytes = 400;

}  // namespace

std::string plug_of(const FenceDevice& device) {
  for (const char* key : {"plug", "port"}) {
    const auto option = device.options.find(key);
    if (option == device.options.end()) continue;
    // Skip several plugs, and "2:7" (outlet 7 of a second chained PDU), which `list` shows as "7".
    return option->second.find_first_of(",: ") == std::string::npos ? option->second : "";
  }
  return {};
}

bool offers_list(const CallResult& metadata) {
  return succeeded("metadata", metadata) &&
         metadata.output.find("<action name=\"list\"") != std::string::npos;
}

std::optional<std::string> missing_plug(const NamedDevice& device, const CallResult& list) {
  // Output of this length may have been truncated, and the plug may be in the lost part.
  if (!succeeded("list", list) || list.output.size() >= OutputTail::kShown) return std::nullopt;
  const std::string wanted = plug_of(device.device);
  std::vector<std::string> plugs;
  std::istringstream lines(list.output);
  for (std::string line; std::getline(lines, line);) {
    const std::size_t comma = line.find(',');
    if (comma == std::string::npos) continue;
    const std::string plug = trimmed(line.substr(0, comma));
    if (plug == wanted || trimmed(line.substr(comma + 1)) == wanted) return std::nullopt;
    plugs.push_back(plug);
  }
  if (plugs.empty()) return std::nullopt;
  const std::size_t more = plugs.size() - std::min(plugs.size(), kMaxPlugsShown);
  plugs.resize(plugs.size() - more);
  return fmt::format("{}: plug {} does not exist (available: {}{})", device.name, wanted,
                     sanitize_text(joined(plugs), kMaxPlugListBytes),
                     more == 0 ? "" : fmt::format(" and {} more", more));
}

}  // namespace clusterd::agent
