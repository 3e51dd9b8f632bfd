#include "clusterd/adapters/corosync/sealed_datagram.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <linux/filter.h>
#include <netinet/in.h>

#include <array>
#include <vector>

#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/base/assert.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::corosync {
namespace {

constexpr std::size_t kTagSize = 32;
constexpr std::size_t kMarkSize = 8;

std::string tag_of(std::string_view text, std::string_view key) {
  std::string tag(kTagSize, '\0');
  const int status = gnutls_hmac_fast(GNUTLS_MAC_SHA256, key.data(), key.size(), text.data(),
                                      text.size(), tag.data());
  CLUSTERD_ASSERT(status == 0);
  return tag;
}

// Only a program that can capture the probes learns the mark. It does not replace the tag.
std::string mark_of(std::string_view key) {
  return tag_of(key, "clusterd probe mark").substr(0, kMarkSize);
}

// Attaches a program that returns `result` if the mark of one of the keys is at `offset`, and else
// 0. A load beyond the end of the datagram also returns 0; see socket(7).
bool attach_mark_test(const Descriptor& socket, int option, std::span<const std::string> keys,
                      std::uint32_t offset, std::uint32_t result) {
  std::vector<sock_filter> code;
  for (const std::string& key : keys) {
    std::array<std::uint32_t, 2> words{};
    const std::string mark = mark_of(key);
    for (std::size_t i = 0; i < kMarkSize; ++i) {
      words[i / 4] = words[i / 4] << 8 | static_cast<std::uint8_t>(mark[i]);
    }
    code.insert(code.end(), {{BPF_LD | BPF_W | BPF_ABS, 0, 0, offset},
                             {BPF_JMP | BPF_JEQ | BPF_K, 0, 3, words[0]},
                             {BPF_LD | BPF_W | BPF_ABS, 0, 0, offset + 4},
                             {BPF_JMP | BPF_JEQ | BPF_K, 0, 1, words[1]},
                             {BPF_RET | BPF_K, 0, 0, result}});
  }
  code.push_back({BPF_RET | BPF_K, 0, 0, 0});
  const sock_fprog program{static_cast<std::uint16_t>(code.size()), code.data()};
  return ::setsockopt(socket.get(), SOL_SOCKET, option, &program, sizeof program) == 0;
}

}  // namespace

std::string derive_key(std::string_view secret, std::string_view purpose) {
  return tag_of(secret, purpose);
}

std::string seal_datagram(const std::string& body, std::string_view key) {
  return mark_of(key) + tag_of(body, key) + to_bytes(body);
}

std::optional<std::string> open_datagram(std::string_view datagram, std::string_view key) {
  if (datagram.size() < kMarkSize + kTagSize || !datagram.starts_with(mark_of(key))) {
    return std::nullopt;
  }
  datagram.remove_prefix(kMarkSize);
  std::string body;
  Reader sealed(datagram.substr(kTagSize));
  sealed.read(body);
  if (!sealed.ok() || gnutls_memcmp(tag_of(body, key).data(), datagram.data(), kTagSize) != 0) {
    return std::nullopt;
  }
  return body;
}

// The default path MTU discovery stays on. A router that reports a lower MTU then causes
// fragmentation, so that only a link that drops large packets silently counts as narrow.
Result<Descriptor> open_probe_socket(const std::string& address, std::uint16_t port) {
  const sockaddr_storage local = socket_address(address, port);
  Descriptor socket(::socket(local.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const auto set = [&](int level, int option, int value) {
    return ::setsockopt(socket.get(), level, option, &value, sizeof value) == 0;
  };
  // With SO_REUSEPORT, the kernel could assign a port that another socket of this user has.
  if (!socket || !set(IPPROTO_IP, IP_FREEBIND, 1) || !set(SOL_SOCKET, SO_REUSEPORT, port != 0) ||
      ::bind(socket.get(), reinterpret_cast<const sockaddr*>(&local), sizeof local) != 0) {
    return system_error(fmt::format("cannot use UDP port {} of {}", port, address), errno);
  }
  // The defaults also work, but only for a few nodes. Probes to a dead host occupy the send buffer
  // until its address resolution has failed. knet's own packets have the same priority.
  set(SOL_SOCKET, SO_SNDBUFFORCE, 32 << 20);
  set(SOL_SOCKET, SO_RCVBUFFORCE, 2 << 20);
  set(SOL_SOCKET, SO_PRIORITY, 6);
  return socket;
}

bool accept_only_marked(const Descriptor& socket, std::span<const std::string> keys) {
  constexpr std::uint32_t kUdpHeader = 8;
  return attach_mark_test(socket, SO_ATTACH_FILTER, keys, kUdpHeader, UINT32_MAX);
}

bool steer_by_mark(const Descriptor& socket, std::string_view key) {
  return attach_mark_test(socket, SO_ATTACH_REUSEPORT_CBPF, std::array{std::string(key)}, 0, 1);
}

}  // namespace clusterd::corosync
