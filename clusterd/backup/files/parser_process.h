// ParserProcess: a program that parses what a guest has written, and that the guest may therefore
// take over. It runs as a user that owns nothing, without capabilities or a network, and sees no
// other processes. Its output is untrusted.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/child_process.h"

namespace clusterd::files {

// The user and group id of the parsers. Debian and systemd assign it to no account. A shared
// account would not do, because its other processes could read the disks through a parser.
inline constexpr uid_t kParserId = 65530;

struct ParserOptions {
  std::string directory;  // has the disks and `home`; the parsers see no other data
  std::string home;       // a directory in which the parsers may write
  Duration timeout{0};    // for which a parser may be silent
};

// Receives the next part of some output. An error ends the transfer.
using ByteSink = std::function<Status(std::string_view)>;

// Returns whether the program is installed where ParserProcess searches for it.
[[nodiscard]] bool is_installed(const std::string& program);

class ParserProcess {
 public:
  // Starts a program, which ends with the calling thread at the latest. Needs root.
  [[nodiscard]] static Result<ParserProcess> start(const ParserOptions& options,
                                                   const std::vector<std::string>& command);

  // Writes a short text to the program's standard input. Fails if the program has ended.
  [[nodiscard]] Status send(std::string_view text);
  // Passes on the output up to `marker`, which is dropped. Fails if the program ends before it.
  [[nodiscard]] Status read_until(std::string_view marker, const ByteSink& sink);
  // Passes on all output, and returns the exit status. Fails if a signal ends the program.
  [[nodiscard]] Result<int> read_to_end(const ByteSink& sink);
  // Returns an error with the program's name and its last output, which includes standard error.
  [[nodiscard]] Error failure() const;

 private:
  ParserProcess(std::string name, ChildProcess process, Descriptor input, Duration timeout);
  [[nodiscard]] Status receive();

  std::string name_;
  ChildProcess process_;
  Descriptor input_;
  Duration timeout_;
  std::string unread_;
  std::string tail_;
};

// Returns a sink that appends to `text`, and fails if that grows beyond any sensible listing.
[[nodiscard]] ByteSink collect_into(std::string& text);

}  // namespace clusterd::files
