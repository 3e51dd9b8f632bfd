// IP addresses and networks as values, so that two spellings of one address compare equal.
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace clusterd {

// An IPv4 address is stored in its IPv4-mapped form, ::ffff:a.b.c.d (RFC 4291, section 2.5.5.2).
struct IpAddress {
  std::array<std::uint8_t, 16> bytes{};  // in network byte order

  // Accepts four decimal numbers without leading zeros, or an IPv6 address without a zone. Returns
  // nullopt for any other text, including the octal, hexadecimal and short forms of inet_aton.
  [[nodiscard]] static std::optional<IpAddress> parse(std::string_view text);

  [[nodiscard]] bool is_ipv4() const;
  // Returns the canonical text. An IPv4-mapped address is written as an IPv4 address.
  [[nodiscard]] std::string str() const;

  friend auto operator<=>(const IpAddress&, const IpAddress&) = default;
};

// Returns the canonical texts of the first `limit` distinct addresses in `texts`, in their order.
// Skips any text that is not an address.
[[nodiscard]] std::vector<std::string> canonical_addresses(const std::vector<std::string>& texts,
                                                           std::size_t limit);

struct IpNetwork {
  IpAddress first;
  unsigned prefix = 128;  // in bits of IpAddress::bytes, so 120 for an IPv4 /24

  // Accepts CIDR notation, or a single address. Returns nullopt for any other text, and if the
  // address has bits set after the prefix.
  [[nodiscard]] static std::optional<IpNetwork> parse(std::string_view text);

  // An IPv6 network contains no IPv4 address, even if it is ::/0.
  [[nodiscard]] bool contains(const IpAddress& address) const;
};

}  // namespace clusterd
