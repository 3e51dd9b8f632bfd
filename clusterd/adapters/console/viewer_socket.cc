#include "clusterd/adapters/console/viewer_socket.h"

#include <sys/socket.h>
#include <sys/stat.h>

#include "clusterd/adapters/control/protocol.h"
#include "clusterd/adapters/credentials/hashes.h"
#include "clusterd/os/file.h"

namespace clusterd::console {
namespace {

constexpr int kViewerSocketType = SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC;

Result<sockaddr_un> ticket_address(const std::string& run_dir, const std::string& ticket) {
  const auto hash = credentials::hash_token(ticket);
  if (!hash) return hash.error();
  return control::socket_address(run_dir + "/console-" + hash.value().substr(0, 32) + ".sock");
}

}  // namespace

Result<std::unique_ptr<Channel>> await_viewer(
    const std::string& run_dir, const std::string& ticket, uid_t user, const Waiter& waiter,
    const std::function<void(const std::string& path)>& on_ready) {
  const auto address = ticket_address(run_dir, ticket);
  if (!address) return address.error();
  const char* path = address.value().sun_path;
  const control::ClientSocket listener(Descriptor(::socket(AF_UNIX, kViewerSocketType, 0)));
  const std::unique_ptr<const char, int (*)(const char*)> removal(path, ::unlink);
  const int fd = listener.get();
  // No client can connect before listen(), so the mode that bind() chooses does not matter.
  if (!listener ||
      ::bind(fd, reinterpret_cast<const sockaddr*>(&address.value()), sizeof(sockaddr_un)) != 0 ||
      ::chmod(path, 0600) != 0 || ::chown(path, user, static_cast<gid_t>(-1)) != 0 ||
      ::listen(fd, 0) != 0) {
    return system_error(std::string("cannot create ") + path, errno);
  }
  on_ready(path);
  if (!waiter.wait({{fd, POLLIN, 0}})) return std::unique_ptr<Channel>();
  return std::make_unique<Channel>(Descriptor(::accept4(fd, nullptr, nullptr, SOCK_CLOEXEC)));
}

Result<Descriptor> redeem_ticket(const std::string& run_dir, const std::string& ticket) {
  const auto address = ticket_address(run_dir, ticket);
  if (!address) return address.error();
  Descriptor socket(::socket(AF_UNIX, kViewerSocketType, 0));
  const auto* name = reinterpret_cast<const sockaddr*>(&address.value());
  if (socket && ::connect(socket.get(), name, sizeof(sockaddr_un)) == 0) return socket;
  if (errno == ENOENT) return Error{"the ticket is wrong, used or expired"};
  return system_error("cannot connect to the console", errno);
}

}  // namespace clusterd::console
