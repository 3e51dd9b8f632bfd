#include "clusterd/adapters/corosync/qdevice_status.h"

#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>

#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::corosync {
namespace {

constexpr std::size_t kMaxReply = 64 * 1024;

// Returns the reply to a status request on the unconnected socket `fd`; empty after any error.
std::string request_status(int fd, const std::string& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) return {};
  path.copy(address.sun_path, path.size());
  const timeval timeout{1, 0};
  static constexpr std::string_view kRequest = "status\n";
  if (::setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) != 0 ||
      ::setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) != 0 ||
      ::connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
      ::send(fd, kRequest.data(), kRequest.size(), MSG_NOSIGNAL) < 0) {
    return {};
  }
  std::string reply(kMaxReply, '\0');
  const ssize_t size = ::recv(fd, reply.data(), reply.size(), MSG_WAITALL);
  reply.resize(size < 0 ? 0 : static_cast<std::size_t>(size));
  return reply;
}

}  // namespace

std::optional<bool> qdevice_connected(const std::string& socket) {
  const Descriptor fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!fd) return std::nullopt;
  const std::string reply = request_status(fd.get(), socket);
  static constexpr std::string_view kKey = "\nState:";
  const std::size_t at = reply.find(kKey);
  if (at == std::string::npos) return std::nullopt;
  const std::size_t begin = at + kKey.size();
  return trimmed(std::string_view(reply).substr(begin, reply.find('\n', begin) - begin)) ==
         "Connected";
}

}  // namespace clusterd::corosync
