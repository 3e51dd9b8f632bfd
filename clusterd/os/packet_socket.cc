#include "clusterd/os/packet_socket.h"

#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <system_error>
#include <utility>
#include <vector>

namespace clusterd {
namespace {

constexpr Duration kReconnectDelay{500};

Descriptor packet_socket() {
  return Descriptor(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
}

// Returns false if the path is too long.
bool set_address(sockaddr_un& address, const std::string& path) {
  address = {};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) return false;
  std::memcpy(address.sun_path, path.data(), path.size());
  return true;
}

}  // namespace

Result<int> listen_for_packets(const std::string& path) {
  sockaddr_un address{};
  if (!set_address(address, path)) return Error{path + ": the socket path is too long"};
  const auto failed = [&] { return Error{path + ": " + std::strerror(errno)}; };
  Descriptor listener = packet_socket();
  if (!listener) return failed();
  const int fd = listener.get();
  std::error_code ignored;  // bind() reports the error
  std::filesystem::create_directories(std::filesystem::path(path).parent_path(), ignored);
  unlink(path.c_str());
  const mode_t before = umask(0177);
  const bool bound = bind(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
  umask(before);
  if (!bound || listen(fd, 8) != 0) return failed();
  return listener.release();
}

Descriptor connect_for_packets(const std::string& path) {
  sockaddr_un address{};
  if (!set_address(address, path)) {
    errno = ENAMETOOLONG;
    return {};
  }
  Descriptor fd = packet_socket();
  if (fd && connect(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
    const int error = errno;
    fd.reset();
    errno = error;
  }
  return fd;
}

PacketClient::PacketClient(Loop& loop, std::string path, Hooks hooks)
    : loop_(loop), path_(std::move(path)), hooks_(std::move(hooks)) {}

PacketClient::~PacketClient() {
  if (retry_timer_ != Loop::kNoTimer) loop_.cancel_timer(retry_timer_);
  if (socket_) loop_.remove_fd(socket_.get());
}

void PacketClient::connect() {
  retry_timer_ = Loop::kNoTimer;
  Descriptor fd = connect_for_packets(path_);
  unserved_ = !fd && (errno == ENOENT || errno == ECONNREFUSED);
  if (!fd) return drop(std::strerror(errno));
  if (const Status added = loop_.add_fd(fd.get(), [this](FdEvent) { receive(); }); !added) {
    return drop(added.error().message);
  }
  socket_ = std::move(fd);
  hooks_.up();
}

void PacketClient::drop(const std::string& why) {
  if (socket_) loop_.remove_fd(socket_.get());
  socket_.reset();
  if (retry_timer_ == Loop::kNoTimer) {
    retry_timer_ = loop_.add_timer(kReconnectDelay, [this] { connect(); });
  }
  hooks_.down(why);
}

void PacketClient::receive() {
  std::vector<char> packet(kMaxPacket);
  const ssize_t got = recv(socket_.get(), packet.data(), packet.size(), 0);
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (got <= 0) return drop(got == 0 ? "the connection was closed" : std::strerror(errno));
  hooks_.packet({packet.data(), static_cast<std::size_t>(got)});
}

void PacketClient::send(std::string_view packet) {
  if (!socket_) return;
  const ssize_t sent = ::send(socket_.get(), packet.data(), packet.size(), MSG_NOSIGNAL);
  if (sent != static_cast<ssize_t>(packet.size())) drop(std::strerror(errno));
}

}  // namespace clusterd
