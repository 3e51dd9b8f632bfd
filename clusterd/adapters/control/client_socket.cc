#include "clusterd/adapters/control/client_socket.h"

#include <sys/ioctl.h>
#include <sys/socket.h>

#include <future>
#include <system_error>

#include "clusterd/os/start_thread.h"

namespace clusterd::control {
namespace {

// The kernel ignores SO_LINGER for the files that it closes when a thread exits, and join() does
// not wait for them. The last reference therefore goes to a thread with its own descriptor table.
void close_at_thread_exit(Descriptor& socket) {
  const auto fd = static_cast<unsigned>(socket.get());
  std::promise<void> copied;
  std::promise<void> closed;
  std::future<void> has_copy = copied.get_future();
  std::thread holder = start_thread_without_signals([&, is_last = closed.get_future()] {
    const bool has_own_table = ::close_range(fd + 1, ~0U, CLOSE_RANGE_UNSHARE) == 0;
    if (has_own_table && fd > 0) ::close_range(0, fd - 1, 0);
    copied.set_value();
    is_last.wait();
  });
  has_copy.wait();
  socket.reset();
  closed.set_value();
  holder.join();
}

}  // namespace

ClientSocket::ClientSocket(Descriptor socket) : socket_(std::move(socket)) {
  // A read would otherwise discard out-of-band data, which can have descriptors too.
  const int on = 1;
  if (socket_ && ::setsockopt(get(), SOL_SOCKET, SO_OOBINLINE, &on, sizeof on) != 0) close();
}

ClientSocket& ClientSocket::operator=(ClientSocket&& other) noexcept {
  close();
  socket_ = std::move(other.socket_);
  return *this;
}

std::optional<ssize_t> ClientSocket::receive(std::span<char> buffer) {
  iovec part{buffer.data(), buffer.size()};
  msghdr message{};
  message.msg_iov = &part;
  message.msg_iovlen = 1;
  const ssize_t waiting = ::recvmsg(get(), &message, MSG_PEEK);
  if ((message.msg_flags & MSG_CTRUNC) != 0) return std::nullopt;
  if (waiting <= 0) return waiting;
  return ::recv(get(), buffer.data(), static_cast<std::size_t>(waiting), 0);
}

void ClientSocket::close() noexcept {
  if (!socket_) return;
  ::shutdown(get(), SHUT_RD);  // no data and no connection arrives afterwards
  // The call fails for a listener, whose waiting connections may have data.
  if (int unread = 0; ::ioctl(get(), FIONREAD, &unread) == 0 && unread == 0) return socket_.reset();
  try {
    close_at_thread_exit(socket_);
  } catch (const std::system_error&) {
    socket_.reset();  // the host has no thread left, and a leak would be permanent
  }
}

}  // namespace clusterd::control
