#include "clusterd/adapters/control/control_client.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <climits>
#include <cstring>

namespace clusterd {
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
      return {text + "it is not running here: `systemctl status clusterd`"};
    case EAGAIN:
      return {text + "it runs and does not answer: `journalctl -u clusterd`; ask another host"};
    default:
      return {text + std::strerror(error)};
  }
}

}  // namespace

Result<std::unique_ptr<ControlClient>> ControlClient::connect(const std::string& run_dir,
                                                              Duration timeout) {
  const int fd = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return unreachable(run_dir, errno);
  std::unique_ptr<ControlClient> client(new ControlClient(fd));
  if (const Status opened = client->open(run_dir, timeout); !opened) return opened.error();
  return client;
}

ControlClient::~ControlClient() {
  ::close(fd_);
}

Status ControlClient::open(const std::string& run_dir, Duration timeout) {
  // connect() waits for room in the listen queue for as long as the send timeout allows.
  const timeval limit{timeout.count() / 1000, timeout.count() % 1000 * 1000};
  if (::setsockopt(fd_, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) != 0) {
    return unreachable(run_dir, errno);
  }
  std::string path = run_dir + control::kAdminSocket;
  if (::faccessat(AT_FDCWD, path.c_str(), W_OK, AT_EACCESS) != 0) {
    path = run_dir + control::kPublicSocket;
  }
  const auto address = control::socket_address(path);
  if (!address) return address.error();
  ucred peer{};
  socklen_t size = sizeof peer;
  const auto* target = reinterpret_cast<const sockaddr*>(&address.value());
  if (::connect(fd_, target, sizeof(sockaddr_un)) != 0 ||
      ::getsockopt(fd_, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) {
    return unreachable(path, errno);
  }
  if (peer.uid != 0) {
    return Error{"the process that listens at " + path + " is not clusterd: it runs as uid " +
                 std::to_string(peer.uid) + ", not as root. Nothing was sent to it. Check the " +
                 "owner and mode of " + run_dir};
  }
  const auto greeting = receive(timeout);
  if (!greeting) return greeting.error();
  if (!greeting.value()) return unreachable(path, EAGAIN);
  if (!greeting.value()->more) return Error{greeting.value()->message};
  return ok_status();
}

Status ControlClient::send(const ControlRequest& request, Duration timeout) {
  const auto deadline = Clock::now() + timeout;
  const std::string message = control::encode(request);
  if (message.size() > control::kHeaderSize + control::kMaxBody) {
    return Error{"the request has " + std::to_string(message.size()) + " bytes, and the limit is " +
                 std::to_string(control::kMaxBody) + ": split it into smaller requests"};
  }
  for (std::string_view rest = message; !rest.empty();) {
    if (!wait_for(fd_, POLLOUT, deadline))
      return Error{"clusterd did not read the request in time"};
    const ssize_t sent = ::send(fd_, rest.data(), rest.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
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
  while (wait_for(fd_, POLLIN, deadline)) {
    const std::size_t wanted = std::min(buffer.size(), input_.missing());
    const ssize_t got = ::recv(fd_, buffer.data(), wanted, MSG_DONTWAIT);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) continue;
    if (got <= 0) return Error{"clusterd closed the connection"};
    const auto progress = input_.append({buffer.data(), static_cast<std::size_t>(got)});
    if (std::holds_alternative<control::MessageReader::Incomplete>(progress)) continue;
    const auto* message = std::get_if<control::MessageReader::Complete>(&progress);
    auto reply = message != nullptr ? control::decode_reply(message->body) : std::nullopt;
    if (reply) return reply;
    return Error{"cannot decode the reply of clusterd: use the clusterctl of the same release"};
  }
  return std::optional<ControlReply>();
}

}  // namespace clusterd
