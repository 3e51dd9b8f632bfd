#include "clusterd/adapters/control/control_client.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <climits>
#include <cstring>

#include "clusterd/notices/render.h"

namespace clusterd::control {
namespace {

using Clock = std::chrono::steady_clock;

// Returns false if `fd` is not ready for `events` by the deadline.
bool wait_for(int fd, short events, Clock::time_point deadline) {
  pollfd watched{fd, events, 0};
  int ready = 0;
  do {
    const auto left = std::chrono::ceil<Duration>(deadline - Clock::now()).count();
    ready = ::poll(&watched, 1, static_cast<int>(std::clamp<Duration::rep>(left, 0, INT_MAX)));
  } while (ready < 0 && errno == EINTR);
  return ready > 0;
}

Error unreachable(const std::string& path, int error) {
  const std::string text = "cannot reach clusterd at " + path + ": ";
  switch (error) {
    case ECONNREFUSED:
    case ENOENT:
      return {text + "it is not running on this node. See `systemctl status clusterd`"};
    case EAGAIN:
      return {text + "it is not responding. See `journalctl -u clusterd`, or use another node"};
    default:
      return {text + std::strerror(error)};
  }
}

}  // namespace

Result<std::unique_ptr<ControlClient>> ControlClient::connect(const std::string& run_dir,
                                                              Duration timeout) {
  Descriptor fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!fd) return unreachable(run_dir, errno);
  std::unique_ptr<ControlClient> client(new ControlClient(std::move(fd)));
  if (const Status opened = client->open(run_dir, timeout); !opened) return opened.error();
  return client;
}

Status ControlClient::open(const std::string& run_dir, Duration timeout) {
  // connect() waits for room in the listen queue for as long as the send timeout allows.
  const timeval limit{timeout.count() / 1000, timeout.count() % 1000 * 1000};
  if (::setsockopt(socket_.get(), SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) != 0) {
    return unreachable(run_dir, errno);
  }
  std::string path = run_dir + kAdminSocket;
  if (::faccessat(AT_FDCWD, path.c_str(), W_OK, AT_EACCESS) != 0) {
    path = run_dir + kPublicSocket;
  }
  const auto address = socket_address(path);
  if (!address) return address.error();
  ucred peer{};
  socklen_t size = sizeof peer;
  const auto* target = reinterpret_cast<const sockaddr*>(&address.value());
  if (::connect(socket_.get(), target, sizeof(sockaddr_un)) != 0 ||
      ::getsockopt(socket_.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) {
    return unreachable(path, errno);
  }
  if (peer.uid != 0) {
    return Error{
        fmt::format("the process that listens at {} is not clusterd: it runs as uid {}, "
                    "not as root. Nothing was sent to it. Check the owner and mode of {}",
                    path, peer.uid, run_dir)};
  }
  const auto greeting = receive(timeout);
  if (!greeting) return greeting.error();
  if (!greeting.value()) return unreachable(path, EAGAIN);
  if (greeting.value()->more) return ok_status();
  const std::vector<Notice>& reasons = greeting.value()->notices;
  return Error{reasons.empty() ? "clusterd rejected the connection" : render(reasons.front())};
}

Status ControlClient::send(const ControlRequest& request, Duration timeout) {
  const auto deadline = Clock::now() + timeout;
  const std::string message = encode(request);
  if (message.size() > kHeaderSize + kMaxBody) {
    return Error{
        fmt::format("the request has {} bytes, and the limit is {}: split it into smaller "
                    "requests",
                    message.size(), kMaxBody)};
  }
  for (std::string_view rest = message; !rest.empty();) {
    if (!wait_for(socket_.get(), POLLOUT, deadline)) {
      return Error{"clusterd did not read the request in time"};
    }
    const ssize_t sent =
        ::send(socket_.get(), rest.data(), rest.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent >= 0) {
      rest.remove_prefix(static_cast<std::size_t>(sent));
    } else if (errno == EPIPE || errno == ECONNRESET) {
      break;
    } else if (errno != EAGAIN && errno != EINTR) {
      return Error{std::string("cannot send the request to clusterd: ") + std::strerror(errno)};
    }
  }
  return ok_status();
}

Result<std::optional<ControlReply>> ControlClient::receive(Duration timeout) {
  const auto deadline = Clock::now() + timeout;
  std::array<char, 64 * 1024> buffer;
  while (wait_for(socket_.get(), POLLIN, deadline)) {
    const std::size_t wanted = std::min(buffer.size(), input_.missing());
    const ssize_t got = ::recv(socket_.get(), buffer.data(), wanted, MSG_DONTWAIT);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) continue;
    if (got <= 0) return Error{"clusterd closed the connection"};
    const auto progress = input_.append({buffer.data(), static_cast<std::size_t>(got)});
    if (std::holds_alternative<MessageReader::Incomplete>(progress)) continue;
    const auto* message = std::get_if<MessageReader::Complete>(&progress);
    auto reply = message != nullptr ? decode_reply(message->body) : std::nullopt;
    if (reply) return reply;
    return Error{"cannot decode the reply of clusterd: use the clusterctl of the same release"};
  }
  return std::optional<ControlReply>();
}

}  // namespace clusterd::control
