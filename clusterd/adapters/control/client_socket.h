// ClientSocket: a UNIX stream socket on which untrusted users send data.
//
// A client can attach descriptors to its data. The thread that discards them, by reading the data
// or by closing the socket, closes their files. That can block for as long as the client has
// chosen, for example with SO_LINGER on a TCP socket. This class never lets its caller's thread
// discard one. SO_PASSRIGHTS would make that unnecessary, but needs Linux 6.16.
#pragma once

#include <sys/types.h>

#include <optional>
#include <span>

#include "clusterd/os/descriptor.h"

namespace clusterd::control {

class ClientSocket {
 public:
  ClientSocket() = default;
  // Takes a non-blocking socket that is connected, or that listens or will listen.
  explicit ClientSocket(Descriptor socket);
  ClientSocket(ClientSocket&&) = default;
  ClientSocket& operator=(ClientSocket&& other) noexcept;
  ~ClientSocket() { close(); }

  explicit operator bool() const { return static_cast<bool>(socket_); }
  [[nodiscard]] int get() const { return socket_.get(); }

  // Returns the result of recv(), with its errno. Returns nullopt, and reads nothing, if the data
  // has descriptors attached.
  [[nodiscard]] std::optional<ssize_t> receive(std::span<char> buffer);
  // Closes the socket without waiting for the descriptors in its unread data.
  void close() noexcept;

 private:
  Descriptor socket_;
};

}  // namespace clusterd::control
