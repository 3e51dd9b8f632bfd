// Makes the kernel refuse ports to all users except root, also while nothing is bound to them
// (docs/design/hardening.md#reserved-ports).
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <set>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"

namespace clusterd {

enum class PortProtocol : std::uint8_t { tcp, udp };

struct ReservedPort {
  PortProtocol protocol = PortProtocol::tcp;
  std::uint16_t number = 0;
  std::optional<IpAddress> address{};  // that bind() names; nullopt: any

  friend std::strong_ordering operator<=>(const ReservedPort&, const ReservedPort&) = default;
};

using ReservedPorts = std::set<ReservedPort>;

// Replaces the reservation of the caller's network namespace without a gap. It remains after the
// exit, until the next boot, and does not affect the sockets that are bound already. An empty set
// ends it. Needs root, and the unified cgroup hierarchy at /sys/fs/cgroup. After a failure, each
// port that is in both the previous set and `ports` is still reserved.
[[nodiscard]] Status reserve_ports(const ReservedPorts& ports);

}  // namespace clusterd
