#include "clusterd/adapters/corosync/trusted_connect.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>

#include "clusterd/os/descriptor.h"

namespace clusterd::corosync {
namespace {

// If this file exists, libqb uses no abstract names, and the socket directory decides who can bind.
constexpr const char* kFilesystemSockets = "/etc/libqb/force-filesystem-sockets";

cs_error_t check_listener(int fd, const std::string& service) {
  // libqb passes the whole structure, so its names are padded with zeros (seen with libqb 2.0.6).
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  service.copy(address.sun_path + 1, sizeof address.sun_path - 1);
  const timeval timeout{2, 0};
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) != 0 ||
      ::connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
      ::getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) {
    return errno == EAGAIN || errno == EINTR ? CS_ERR_TRY_AGAIN : CS_ERR_LIBRARY;
  }
  return peer.uid == 0 ? CS_OK : CS_ERR_SECURITY;
}

}  // namespace

cs_error_t connect_if_trusted(const std::string& service,
                              const std::function<cs_error_t()>& initialize) {
  if (::access(kFilesystemSockets, F_OK) == 0) return initialize();
  Descriptor probe(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!probe) return CS_ERR_NO_RESOURCES;
  const cs_error_t checked = check_listener(probe.get(), service);
  probe.reset();
  return checked == CS_OK ? initialize() : checked;
}

}  // namespace clusterd::corosync
