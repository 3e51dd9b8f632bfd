// remote-viewer supports VNC only over TCP. Every local user can connect to a loopback port, so
// clusterctl checks who owns the other end.
#include "clusterd/ctl/vm/viewer.h"

#include <fmt/core.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <cstdlib>
#include <fstream>
#include <sstream>

#include "clusterd/ctl/core/remote.h"
#include "clusterd/notices/console.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/file.h"

namespace clusterd::ctl {
namespace {

// Returns whether this user owns the socket that is connected from `from` to `to`; see proc(5).
bool is_own_connection(const sockaddr_in& from, const sockaddr_in& to) {
  const auto text = [](const sockaddr_in& address) {
    return fmt::format("{:08X}:{:04X}", address.sin_addr.s_addr, ntohs(address.sin_port));
  };
  std::ifstream table("/proc/net/tcp");
  for (std::string line; std::getline(table, line);) {
    std::istringstream row(line);
    std::array<std::string, 8> columns;
    for (std::string& column : columns) row >> column;
    const auto& [slot, local, remote, state, queues, timer, retries, uid] = columns;
    // A socket that is no longer established can appear as root's.
    if (local == text(from) && remote == text(to) && state == "01") {
      return uid == std::to_string(::geteuid());
    }
  }
  return false;
}

struct Viewer {
  ChildProcess process;
  Descriptor connection;
};

// Starts remote-viewer, and waits until it has connected or exited.
Result<Viewer> start_viewer(const std::string& title) {
  const Descriptor listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int fd = listener.get();
  sockaddr_in own{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t size = sizeof own;
  const int on = 1;
  if (!listener || ::setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
      ::bind(fd, reinterpret_cast<sockaddr*>(&own), size) != 0 || ::listen(fd, 8) != 0 ||
      ::getsockname(fd, reinterpret_cast<sockaddr*>(&own), &size) != 0) {
    return system_error("cannot listen on the loopback interface", errno);
  }
  SpawnRequest request{.command = {"/usr/bin/env", "remote-viewer", "--shared", "--title=" + title,
                                   fmt::format("vnc://127.0.0.1:{}", ntohs(own.sin_port))},
                       .error_fd = STDERR_FILENO};
  for (char** entry = environ; *entry != nullptr; ++entry) request.environment.emplace_back(*entry);
  auto spawned = ChildProcess::spawn(request);
  if (const auto* failure = std::get_if<NotSpawned>(&spawned)) return Error{failure->problem};
  ChildProcess& process = std::get<ChildProcess>(spawned);
  pollfd events[] = {{process.exit_fd(), POLLIN, 0}, {fd, POLLIN, 0}};
  while (process.exit_fd() >= 0 && ::poll(events, 2, -1) > 0 && events[0].revents == 0) {
    sockaddr_in other{};
    Descriptor connection(::accept4(fd, reinterpret_cast<sockaddr*>(&other), &size, SOCK_CLOEXEC));
    if (!connection) return system_error("cannot accept its connection", errno);
    if (is_own_connection(other, own)) return Viewer{std::move(process), std::move(connection)};
  }
  return Error{"it is not installed, or has exited without connecting"};
}

}  // namespace

int view_screen(const Options& options, const std::string& vm) {
  if (std::getenv("DISPLAY") == nullptr && std::getenv("WAYLAND_DISPLAY") == nullptr) {
    return finish(options, {ReplyCode::usage, {notice::console_needs_display()}});
  }
  const ControlReply opened = send_request(options, OpenConsole{vm});
  if (opened.code != ReplyCode::done) return finish(options, opened);
  const auto viewer = start_viewer(vm);
  if (!viewer) return reject(options, notice::console_viewer_failed(viewer.error().message));
  const Status joined = join_socket(options, opened.payload, viewer.value().connection.get());
  if (joined) return finish(options, {ReplyCode::done, {notice::console_closed(vm)}});
  return finish(options,
                {ReplyCode::unavailable, {notice::console_failed(joined.error().message)}});
}

}  // namespace clusterd::ctl
