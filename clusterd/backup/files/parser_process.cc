#include "clusterd/backup/files/parser_process.h"

#include <fmt/core.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <limits>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/helper/sandbox.h"

namespace clusterd::files {
namespace {

constexpr std::size_t kMaxListingBytes = 256U << 20;
constexpr std::size_t kTailBytes = 300;
constexpr std::array kProgramFolders{"/usr/bin", "/usr/sbin", "/bin", "/sbin"};

// libguestfs builds its appliance from the host's kernel, settings and packages. The daemon's unit
// forbids namespaces for processes, so they are not a part of helper::Sandbox.
std::vector<std::string> confined(const ParserOptions& options,
                                  const std::vector<std::string>& command) {
  const helper::Sandbox sandbox{
      .user = {kParserId, kParserId},
      .calls = helper::SystemCalls::ordinary,
      .readable = helper::system_paths({"/boot", "/dev", "/etc", "/proc", "/sys", "/var/lib/dpkg"}),
      .writable = {options.directory}};
  std::vector<std::string> words = helper::launcher_command(sandbox, command);
  words.insert(words.begin(),
               {"/usr/bin/unshare", "--ipc", "--pid", "--mount-proc", "--kill-child"});
  return words;
}

}  // namespace

bool is_installed(const std::string& program) {
  return std::any_of(kProgramFolders.begin(), kProgramFolders.end(), [&](std::string folder) {
    return ::access((std::move(folder) + "/" + program).c_str(), X_OK) == 0;
  });
}

ParserProcess::ParserProcess(std::string name, ChildProcess process, Descriptor input,
                             Duration timeout)
    : name_(std::move(name)),
      process_(std::move(process)),
      input_(std::move(input)),
      timeout_(timeout) {}

Result<ParserProcess> ParserProcess::start(const ParserOptions& options,
                                           const std::vector<std::string>& command) {
  // Unlike a pipe, a socket can be written without the risk of SIGPIPE.
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) {
    return Error{"cannot start " + command.front() + ": out of file descriptors"};
  }
  Descriptor ours(ends[0]);
  const Descriptor theirs(ends[1]);
  auto launched =
      helper::launch(helper::mounting_sandbox(),
                     {.command = confined(options, command),
                      .environment = {"PATH=" + joined(kProgramFolders, ":"), "LC_ALL=C.UTF-8",
                                      "HOME=" + options.home, "TMPDIR=" + options.home,
                                      "XDG_RUNTIME_DIR=" + options.home},
                      .input_fd = theirs.get()});
  if (!launched) return launched.error();
  return ParserProcess(command.front(), std::move(launched).value(), std::move(ours),
                       options.timeout);
}

Status ParserProcess::send(std::string_view text) {
  const ssize_t sent = ::send(input_.get(), text.data(), text.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  return sent == static_cast<ssize_t>(text.size()) ? ok_status() : failure();
}

Status ParserProcess::receive() {
  pollfd readable{process_.output_fd(), POLLIN, 0};
  const auto wait = std::min<Duration::rep>(timeout_.count(), std::numeric_limits<int>::max());
  if (::poll(&readable, 1, static_cast<int>(wait)) == 0) {
    return Error{fmt::format("{} has not responded for {}", name_, format_duration(timeout_))};
  }
  process_.read_output([&](std::string_view more) {
    unread_ += more;
    tail_ += more;
    if (tail_.size() > kTailBytes) tail_.erase(0, tail_.size() - kTailBytes);
  });
  return ok_status();
}

Status ParserProcess::read_until(std::string_view marker, const ByteSink& sink) {
  for (;;) {
    const std::size_t found = unread_.find(marker);
    const bool complete = found != std::string::npos;
    // The end of the output may be the beginning of the marker.
    const std::size_t ready =
        complete ? found : unread_.size() - std::min(unread_.size(), marker.size());
    if (Status taken = sink({unread_.data(), ready}); !taken) return taken;
    unread_.erase(0, complete ? ready + marker.size() : ready);
    if (complete) {
      tail_.clear();
      return ok_status();
    }
    if (process_.output_fd() < 0) return failure();
    if (Status received = receive(); !received) return received;
  }
}

Result<int> ParserProcess::read_to_end(const ByteSink& sink) {
  while (process_.output_fd() >= 0) {
    if (Status received = receive(); !received) return received.error();
    if (Status taken = sink(std::exchange(unread_, {})); !taken) return taken.error();
  }
  const auto ended = process_.wait(timeout_, [](std::string_view) {});
  if (!ended || ended->by_signal) return failure();
  return ended->code;
}

Error ParserProcess::failure() const {
  return Error{name_ + " failed: " + last_lines(tail_, kTailBytes)};
}

ByteSink collect_into(std::string& text) {
  return [&text](std::string_view more) -> Status {
    if (text.size() + more.size() > kMaxListingBytes) return Error{"the listing is too long"};
    text += more;
    return ok_status();
  };
}

}  // namespace clusterd::files
