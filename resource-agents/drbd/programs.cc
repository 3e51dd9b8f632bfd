#include "resource-agents/drbd/programs.h"

#include "clusterd/base/text.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/tool.h"
#include "clusterd/os/transient_unit.h"

namespace clusterd::drbd {
namespace {

Error program_failure(const std::string& program, const std::string& output) {
  return {program + " failed: " + last_lines(output, 150)};
}

}  // namespace

Result<std::string> run_program(const std::vector<std::string>& command, Duration timeout) {
  const auto ran = run_tool(command, timeout, ToolStderr::captured);
  if (!ran) return ran.error();
  if (!ran.value().succeeded) return program_failure(command.front(), ran.value().output);
  return ran.value().output;
}

Status run_on_host(const MirrorFiles& files, const std::vector<std::string>& command) {
  const std::string log = files.path("output");
  std::vector<std::string> whole;
  if (has_systemd()) {
    whole = transient_unit("clusterd-mirror-" + files.mirror + ".service",
                           command.front() + " for the clusterd mirror " + files.mirror);
    whole.push_back("--property=StandardOutput=truncate:" + log);  // --pipe would need D-Bus
  }
  whole.insert(whole.end(), command.begin(), command.end());
  const auto ran = run_program(whole);
  const auto output = read_file(log);
  const Status removed = remove_file(log);
  if (ran) return removed;
  if (!output || output.value().value_or("").empty()) return ran.error();
  return program_failure(command.front(), *output.value());
}

}  // namespace clusterd::drbd
