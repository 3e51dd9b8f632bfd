#include "clusterd/ctl/core/ssh.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/memory_file.h"

namespace clusterd::ctl {
namespace {

constexpr std::size_t kMaxSshOutput = 64 * 1024 * 1024;
constexpr std::size_t kMaxSshErrors = 64 * 1024;

// ssh would read a leading '-' as an option, and may pass the name to the shell of a ProxyCommand.
bool is_ssh_destination(std::string_view host) {
  const auto is_allowed = [](unsigned char c) {
    return std::isalnum(c) != 0 ||
           std::string_view("._-@:").find(static_cast<char>(c)) != std::string::npos;
  };
  return !host.empty() && !host.starts_with('-') && host.find("@-") == host.npos &&
         std::all_of(host.begin(), host.end(), is_allowed);
}

// sshd gives the command to the login shell of the remote user as one string.
std::string quote_for_remote_shell(std::string_view word) {
  std::string quoted = "'";
  for (const char c : word) quoted += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return quoted + "'";
}

}  // namespace

Result<std::vector<std::string>> ssh_command_line(const std::string& host,
                                                  const std::vector<std::string>& command,
                                                  bool terminal) {
  if (!is_ssh_destination(host)) {
    return Error{
        fmt::format("Invalid host \"{}\": expected HOST or USER@HOST. Set a port or other "
                    "options in ~/.ssh/config",
                    sanitize_line(host))};
  }
  std::string remote;
  for (const std::string& word : command) add_to_list(remote, quote_for_remote_shell(word), " ");
  return std::vector<std::string>{"ssh",
                                  terminal ? "-t" : "-T",
                                  "-oBatchMode=yes",
                                  "-oConnectTimeout=10",
                                  "-oServerAliveInterval=5",
                                  "-oLogLevel=ERROR",
                                  "--",
                                  host,
                                  remote};
}

Result<SshResult> run_over_ssh(const std::string& host, const std::vector<std::string>& command,
                               Duration timeout, std::string_view input) {
  auto line = ssh_command_line(host, command);
  if (!line) return line.error();
  const auto failure = [&](std::string_view cause) {
    return Error{fmt::format("ssh to {} failed: {}", host, cause)};
  };
  const Descriptor input_file = file_in_memory(input);
  const Descriptor error_file = file_in_memory("");
  if (!input_file || !error_file) return failure("out of memory or descriptors");
  SpawnRequest request{.command = std::move(line).value(),
                       .input_fd = input_file.get(),
                       .error_fd = error_file.get()};
  request.command.insert(request.command.begin(), "/usr/bin/env");  // searches PATH
  for (char** variable = environ; *variable != nullptr; ++variable) {
    request.environment.emplace_back(*variable);
  }
  auto spawned = ChildProcess::spawn(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return failure(failed->problem);
  SshResult result;
  const auto ended = std::get<ChildProcess>(spawned).wait(timeout, [&](std::string_view more) {
    if (result.output.size() <= kMaxSshOutput) result.output += more;
  });
  if (!ended) return failure("no result after " + format_duration(timeout));
  if (result.output.size() > kMaxSshOutput) return failure("the output is too large");
  result.errors.resize(kMaxSshErrors);
  const ssize_t size = ::pread(error_file.get(), result.errors.data(), kMaxSshErrors, 0);
  result.errors.resize(static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
  if (ended->by_signal) return failure(fmt::format("it was ended by signal {}", ended->code));
  if (ended->code == kSshFailed) return failure(last_lines(result.errors, 500));
  result.status = ended->code;
  return result;
}

}  // namespace clusterd::ctl
