// Creates a listening TCP socket from an address in the settings.
#pragma once

#include <sys/socket.h>

#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::http {

struct Listening {
  Descriptor socket;
  int port = 0;
};

// `where` is an IP address and a port, such as "127.0.0.1:9466" or "[::1]:9466". Port 0 selects a
// free port. Host names are rejected, because resolving one could block the daemon's startup. Fails
// if the address is invalid or cannot be bound.
[[nodiscard]] Result<Listening> listen_at(const std::string& where);
// Does the same for `port` on all IPv4 and IPv6 addresses.
[[nodiscard]] Result<Listening> listen_on_all(int port);

// Returns the address, without brackets, and the port in an argument of listen_at(). It checks
// neither.
[[nodiscard]] std::pair<std::string, std::string> split_listen_address(const std::string& where);

// Returns the port of an IPv4 or IPv6 address.
[[nodiscard]] int port_of(const sockaddr_storage& address);

}  // namespace clusterd::http
