#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <cstring>
#include <optional>

#include "clusterd/base/ip_address.h"

namespace clusterd::probes {

// Returns the IP address in `socket`, or nullopt if it is null or belongs to another family.
[[nodiscard]] inline std::optional<IpAddress> ip_address_of(const sockaddr* socket) {
  if (socket == nullptr) return std::nullopt;
  IpAddress address;
  if (socket->sa_family == AF_INET6) {
    std::memcpy(address.bytes.data(), &reinterpret_cast<const sockaddr_in6*>(socket)->sin6_addr,
                16);
    return address;
  }
  if (socket->sa_family != AF_INET) return std::nullopt;
  address.bytes[10] = address.bytes[11] = 0xff;
  std::memcpy(&address.bytes[12], &reinterpret_cast<const sockaddr_in*>(socket)->sin_addr, 4);
  return address;
}

}  // namespace clusterd::probes
