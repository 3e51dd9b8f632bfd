#include "clusterd/os/tool.h"

#include <fmt/core.h>
#include <unistd.h>

#include <cstdlib>
#include <optional>
#include <sstream>

#include "clusterd/base/units.h"
#include "clusterd/os/child_process.h"

namespace clusterd {
namespace {

constexpr std::size_t kMaxToolOutput = 1024 * 1024;

std::optional<std::string> find_in_path(const std::string& name) {
  if (name.find('/') != std::string::npos) return name;
  const char* path = std::getenv("PATH");
  std::istringstream directories(path != nullptr ? path : "/usr/bin:/bin");
  for (std::string directory; std::getline(directories, directory, ':');) {
    const std::string file = directory + "/" + name;
    if (directory.starts_with('/') && ::access(file.c_str(), X_OK) == 0) return file;
  }
  return std::nullopt;
}

}  // namespace

Result<ToolResult> run_tool(std::vector<std::string> command, Duration timeout, ToolStderr errors,
                            std::vector<int> pass_fds) {
  const std::string name = command.at(0);
  const auto program = find_in_path(name);
  if (!program) return Error{name + " was not found in PATH"};
  command.front() = *program;
  SpawnRequest request{std::move(command), {}, "", errors == ToolStderr::discarded};
  request.pass_fds = std::move(pass_fds);
  for (char** variable = environ; *variable != nullptr; ++variable) {
    request.environment.emplace_back(*variable);
  }
  auto spawned = ChildProcess::spawn(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  std::string output;
  const auto ended =
      std::get<ChildProcess>(spawned).wait(timeout, append_to(output, kMaxToolOutput));
  if (!ended) return Error{fmt::format("{} timed out after {}", name, format_duration(timeout))};
  return ToolResult{ended->succeeded(), std::move(output)};
}

}  // namespace clusterd
