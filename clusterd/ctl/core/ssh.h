// Runs a program on another host with the user's own ssh client, keys and configuration.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/child_process.h"

namespace clusterd::ctl {

// The exit status with which ssh reports a failure of its own, such as a refused connection.
inline constexpr int kSshFailed = 255;

// Returns the command line, starting with "ssh", that runs `command` on `host`, which is a name, an
// address or an alias, with an optional "USER@". Each word of `command` reaches the remote program
// unchanged. ssh never prompts. `terminal` allocates a remote terminal. Fails if `host` is invalid.
[[nodiscard]] Result<std::vector<std::string>> ssh_command_line(
    const std::string& host, const std::vector<std::string>& command, bool terminal = false);

struct SshResult {
  int status = 0;      // the exit status of the remote program
  std::string output;  // its standard output
  std::string errors;  // the first 64 KiB of its standard error, including warnings of ssh
};

// Runs `command` on `host` with `input` as its standard input, and waits for it. Pass secrets in
// `input`, because other users can see arguments. Fails if `host` is invalid, ssh fails, the output
// exceeds 64 MiB, or `timeout` expires. After a failure the program may or may not have run.
[[nodiscard]] Result<SshResult> run_over_ssh(const std::string& host,
                                             const std::vector<std::string>& command,
                                             Duration timeout, std::string_view input = {});

// A remote program whose standard input stays open until this object is destroyed, or this process
// ends.
struct SshSession {
  ChildProcess ssh;
  Descriptor input;
};

// Starts `command` on `host`, sends it `input`, which must fit into a pipe, and waits until it has
// printed `ready`. Fails if `host` is invalid or `timeout` expires, and with the text of standard
// error if ssh or the program ends first.
[[nodiscard]] Result<SshSession> open_ssh_session(const std::string& host,
                                                  const std::vector<std::string>& command,
                                                  Duration timeout, std::string_view input,
                                                  std::string_view ready);

}  // namespace clusterd::ctl
