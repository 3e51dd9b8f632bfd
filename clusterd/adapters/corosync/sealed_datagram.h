// The UDP datagrams of probes. Each is authenticated with HMAC-SHA256. It also begins with a secret
// mark, by which the kernel can discard foreign datagrams before they displace a probe (R37). No
// call blocks.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::corosync {

// Returns the key of 32 bytes that Corosync's `secret` gives for one purpose.
[[nodiscard]] std::string derive_key(std::string_view secret, std::string_view purpose);

// Returns the datagram for `body`.
[[nodiscard]] std::string seal_datagram(const std::string& body, std::string_view key);
// Returns the body, or nullopt if the datagram is malformed or not sealed with `key`. It may have
// padding at its end.
[[nodiscard]] std::optional<std::string> open_datagram(std::string_view datagram,
                                                       std::string_view key);

// Returns a non-blocking socket at the numeric `address`, which need not exist yet. Only this user
// can share its port. Fails if the port is in use.
[[nodiscard]] Result<Descriptor> open_probe_socket(const std::string& address, std::uint16_t port);

// These return false and set errno if the kernel rejects the filter.
// Makes the socket discard every datagram that has the mark of none of the keys.
[[nodiscard]] bool accept_only_marked(const Descriptor& socket, std::span<const std::string> keys);
// Steers datagrams with the mark to the second socket of the port, and all others to the first.
// Unlike a filter, this does not count foreign datagrams as overflows of the second socket.
[[nodiscard]] bool steer_by_mark(const Descriptor& socket, std::string_view key);

}  // namespace clusterd::corosync
