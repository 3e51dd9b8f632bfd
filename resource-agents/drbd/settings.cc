#include "resource-agents/drbd/settings.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include <array>
#include <optional>

#include "clusterd/os/file.h"

namespace clusterd::drbd {
namespace {

constexpr std::size_t kShortestKey = 128;  // corosync-keygen(8)
constexpr std::size_t kLongestSecret = 63;

std::optional<std::string> socket_value(const std::string& address, std::uint32_t port) {
  sockaddr_in ipv4{};
  sockaddr_in6 ipv6{};
  ipv4.sin_family = AF_INET;
  ipv6.sin6_family = AF_INET6;
  ipv4.sin_port = ipv6.sin6_port = htons(static_cast<std::uint16_t>(port));
  if (::inet_pton(AF_INET, address.c_str(), &ipv4.sin_addr) == 1) return binary_value(ipv4);
  if (::inet_pton(AF_INET6, address.c_str(), &ipv6.sin6_addr) == 1) return binary_value(ipv6);
  return std::nullopt;
}

}  // namespace

Attributes required_resource_settings() {
  // With io-error, DRBD acknowledges a write that has reached only a disk which has since failed.
  return {{Attribute::on_no_data, binary_value(1)}};  // suspend-io (M4)
}

Attributes required_disk_settings() {
  return {{Attribute::on_io_error, binary_value(2)},  // detach (M4)
          {Attribute::fencing, binary_value(2)},      // resource-and-stonith (M2)
          {Attribute::disk_flushes, binary_value(true)},
          {Attribute::md_flushes, binary_value(true)}};
}

Attributes required_net_settings(const std::string& secret) {
  const std::string disconnect = binary_value(0);  // DRBD must not choose a copy to discard (M6)
  return {{Attribute::protocol, binary_value(3)},  // C
          {Attribute::on_congestion, binary_value(0)},  // block
          {Attribute::shared_secret, text_value(secret)},
          {Attribute::cram_hmac_alg, text_value("sha256")},
          {Attribute::verify_alg, text_value("sha256")},
          // A guest may change a page while it is being sent, which would end the connection.
          {Attribute::integrity_alg, text_value("")},
          {Attribute::after_sb_0pri, disconnect},
          {Attribute::after_sb_1pri, disconnect},
          {Attribute::after_sb_2pri, disconnect},
          {Attribute::rr_conflict, disconnect}};
}

Attributes initial_disk_settings() {
  // The rates are in KiB/s. By default, a busy guest slows a resynchronization to 250 KiB/s.
  return {{Attribute::c_min_rate, binary_value(20 << 10)},
          {Attribute::resync_rate, binary_value(40 << 10)},
          {Attribute::c_max_rate, binary_value(400 << 10)},
          {Attribute::c_fill_target, binary_value(2048)}};  // sectors
}

Attributes initial_net_settings() {
  // Intervals are in seconds, and timeouts in tenths of a second. A dead link is detected after
  // 5 s. A peer with a hung disk is given up after 20 s, before a guest's usual timeout of 30 s.
  return {{Attribute::connect_int, binary_value(3)},
          {Attribute::ping_int, binary_value(3)},
          {Attribute::ping_timeout, binary_value(20)},
          {Attribute::socket_check_timeout, binary_value(5)},
          {Attribute::timeout, binary_value(25)},
          {Attribute::ko_count, binary_value(8)},
          {Attribute::max_buffers, binary_value(8192)}};
}

Result<Attributes> connection_addresses(const MirrorSetup& setup) {
  const auto local = socket_value(setup.local.address, setup.port);
  const auto peer = socket_value(setup.peer.address, setup.port);
  if (!local || !peer) {
    return Error{
        fmt::format("invalid IP address \"{}\"", (local ? setup.peer : setup.local).address)};
  }
  return Attributes{{Attribute::local_address, *local}, {Attribute::peer_address, *peer}};
}

Result<std::string> derive_secret(const std::string& key_file, const std::string& mirror) {
  const auto key = read_file(key_file);
  if (!key) return key.error();
  if (!key.value() || key.value()->size() < kShortestKey) {
    return Error{"there is no key to authenticate the peer. Run corosync-keygen, and copy " +
                 key_file + " to all nodes"};
  }
  const std::string purpose = "clusterd mirror " + mirror;
  std::array<unsigned char, 32> mac{};
  const int code = gnutls_hmac_fast(GNUTLS_MAC_SHA256, key.value()->data(), key.value()->size(),
                                    purpose.data(), purpose.size(), mac.data());
  if (code < 0) return Error{std::string("GnuTLS: ") + gnutls_strerror(code)};
  return fmt::format("{:02x}", fmt::join(mac, "")).substr(0, kLongestSecret);
}

}  // namespace clusterd::drbd
