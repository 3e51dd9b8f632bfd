#include "clusterd/ctl/core/ssh.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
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

Error ssh_failure(const std::string& host, std::string_view cause) {
  return Error{fmt::format("ssh to {} failed: {}", host, cause)};
}

// Returns a file for the standard error of ssh, or nothing if memory or descriptors are lacking.
// It cannot grow, so a hostile host cannot exhaust the memory. ssh discards what does not fit.
Descriptor ssh_error_file() {
  Descriptor file{::memfd_create("errors", MFD_CLOEXEC | MFD_ALLOW_SEALING)};
  if (file && (::ftruncate(file.get(), kMaxSshErrors) != 0 ||
               ::fcntl(file.get(), F_ADD_SEALS, F_SEAL_GROW) != 0)) {
    file.reset();
  }
  return file;
}

// ssh shares the offset of the file, which therefore is the size of what it has written.
std::string ssh_errors_in(const Descriptor& file) {
  std::string errors = end_of_file(file, kMaxSshErrors);
  errors.resize(static_cast<std::size_t>(
      std::clamp<off_t>(::lseek(file.get(), 0, SEEK_CUR), 0, std::ssize(errors))));
  return errors;
}

Result<ChildProcess> spawn_ssh(const std::string& host, const std::vector<std::string>& command,
                               const Descriptor& input, const Descriptor& errors) {
  auto line = ssh_command_line(host, command);
  if (!line) return line.error();
  if (!input || !errors) return ssh_failure(host, "out of memory or descriptors");
  SpawnRequest request{
      .command = std::move(line).value(), .input_fd = input.get(), .error_fd = errors.get()};
  request.command.insert(request.command.begin(), "/usr/bin/env");  // searches PATH
  for (char** variable = environ; *variable != nullptr; ++variable) {
    request.environment.emplace_back(*variable);
  }
  auto spawned = ChildProcess::spawn(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) {
    return ssh_failure(host, failed->problem);
  }
  return std::get<ChildProcess>(std::move(spawned));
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
  const Descriptor error_file = ssh_error_file();
  auto spawned = spawn_ssh(host, command, file_in_memory(input), error_file);
  if (!spawned) return spawned.error();
  ChildProcess ssh = std::move(spawned).value();
  SshResult result;
  const auto ended = ssh.wait(timeout, [&](std::string_view more) {
    if (result.output.size() <= kMaxSshOutput) result.output += more;
  });
  if (!ended) return ssh_failure(host, "no result after " + format_duration(timeout));
  if (result.output.size() > kMaxSshOutput) return ssh_failure(host, "the output is too large");
  result.errors = ssh_errors_in(error_file);
  if (ended->by_signal)
    return ssh_failure(host, fmt::format("it was ended by signal {}", ended->code));
  if (ended->code == kSshFailed) return ssh_failure(host, last_lines(result.errors, 500));
  result.status = ended->code;
  return result;
}

Result<SshSession> open_ssh_session(const std::string& host,
                                    const std::vector<std::string>& command, Duration timeout,
                                    std::string_view input, std::string_view ready) {
  constexpr Duration kPollInterval{50};
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return ssh_failure(host, "out of descriptors");
  const Descriptor read_end{ends[0]};
  Descriptor write_end{ends[1]};
  if (::write(write_end.get(), input.data(), input.size()) != std::ssize(input)) {
    return ssh_failure(host, "cannot write its input");
  }
  const Descriptor error_file = ssh_error_file();
  auto spawned = spawn_ssh(host, command, read_end, error_file);
  if (!spawned) return spawned.error();
  SshSession session{std::move(spawned).value(), std::move(write_end)};
  std::string output;
  for (Duration waited{0}; waited < timeout; waited += kPollInterval) {
    const auto ended = session.ssh.wait(kPollInterval, [&](std::string_view more) {
      if (output.size() <= kMaxSshOutput) output += more;
    });
    if (ended) return Error{last_lines(ssh_errors_in(error_file), 500)};
    if (output.find(ready) != output.npos) return session;
  }
  return ssh_failure(host, "no result after " + format_duration(timeout));
}

}  // namespace clusterd::ctl
