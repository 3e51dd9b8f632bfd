#include "clusterd/adapters/corosync/trusted_connect.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <map>
#include <mutex>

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

// Each library has a table of handles without a lock (libqb 2.0.6, lib/hdb.c). Two threads that
// connect at once can get the same slot, after which one handle is invalid for good.
cs_error_t initialize_in_turn(const std::string& service,
                              const std::function<cs_error_t()>& initialize) {
  struct Turns {
    std::mutex mutex;  // guards the map
    std::map<std::string, std::mutex> by_service;
  };
  static Turns& turns = *new Turns;  // a blocked worker may outlive the static destructors
  std::unique_lock lookup(turns.mutex);
  std::mutex& turn = turns.by_service[service];
  lookup.unlock();
  const std::lock_guard lock(turn);
  return initialize();
}

}  // namespace

cs_error_t connect_if_trusted(const std::string& service,
                              const std::function<cs_error_t()>& initialize) {
  if (::access(kFilesystemSockets, F_OK) == 0) return initialize_in_turn(service, initialize);
  Descriptor probe(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!probe) return CS_ERR_NO_RESOURCES;
  const cs_error_t checked = check_listener(probe.get(), service);
  probe.reset();
  return checked == CS_OK ? initialize_in_turn(service, initialize) : checked;
}

}  // namespace clusterd::corosync
