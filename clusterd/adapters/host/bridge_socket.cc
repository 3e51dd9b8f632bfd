#include "clusterd/adapters/host/bridge_socket.h"

#include <arpa/inet.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <optional>

#include "clusterd/os/file.h"

namespace clusterd::host {
namespace {

// A frame begins with its HMAC, whose length also keeps Ethernet from padding the frame.
constexpr std::size_t kFrameHmacSize = 64;
// The kernel doubles this size, and charges up to 4 KiB for each frame. It then holds the frames of
// two rounds from the most nodes that a cluster can have.
constexpr int kFrameBufferSize = 1024 * 1024;
constexpr int kMaxFramesPerRead = 1024;

std::optional<std::string> frame_hmac(std::string_view key, std::string_view bytes) {
  std::string hmac(kFrameHmacSize, '\0');
  const int code = gnutls_hmac_fast(GNUTLS_MAC_SHA512, key.data(), key.size(), bytes.data(),
                                    bytes.size(), hmac.data());
  if (code < 0) return std::nullopt;
  return hmac;
}

// A guest can divert the frames for a unicast address by using it as its own, but no broadcast.
sockaddr_ll broadcast_address(unsigned index) {
  sockaddr_ll address{};
  address.sll_family = AF_PACKET;
  address.sll_protocol = htons(ETH_P_802_EX1);  // 0x88b5, for local experiments
  address.sll_ifindex = static_cast<int>(index);
  address.sll_halen = ETH_ALEN;
  std::fill_n(address.sll_addr, ETH_ALEN, static_cast<unsigned char>(0xff));
  return address;
}

}  // namespace

unsigned interface_index(const std::string& name) {
  return ::if_nametoindex(name.c_str());
}

Result<BridgeSocket> BridgeSocket::open(unsigned index, std::string_view secret) {
  const auto key = frame_hmac(secret, "clusterd bridge probe");
  if (!key) return Error{"GnuTLS cannot compute an HMAC with SHA-512"};
  BridgeSocket opened;
  opened.index_ = index;
  opened.key_ = *key;
  opened.socket_.reset(::socket(AF_PACKET, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const int fd = opened.socket_.get();
  const sockaddr_ll address = broadcast_address(index);
  const auto set_buffer = [&](int option) {
    return ::setsockopt(fd, SOL_SOCKET, option, &kFrameBufferSize, sizeof kFrameBufferSize) == 0;
  };
  // Only the first option can exceed net.core.rmem_max, and it needs CAP_NET_ADMIN.
  if (fd < 0 || (!set_buffer(SO_RCVBUFFORCE) && !set_buffer(SO_RCVBUF)) ||
      ::bind(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
    return system_error("cannot open a packet socket", errno);
  }
  return Result<BridgeSocket>(std::move(opened));
}

bool BridgeSocket::broadcast(std::string_view payload) const {
  auto frame = frame_hmac(key_, payload);
  if (!frame) return false;
  frame->append(payload);
  const sockaddr_ll address = broadcast_address(index_);
  return ::sendto(socket_.get(), frame->data(), frame->size(), 0,
                  reinterpret_cast<const sockaddr*>(&address), sizeof address) >= 0;
}

BridgeSocket::Received BridgeSocket::receive() const {
  Received received;
  std::array<char, ETH_DATA_LEN> frame{};
  for (int count = 0; count < kMaxFramesPerRead; ++count) {
    const ssize_t size = ::recv(socket_.get(), frame.data(), frame.size(), 0);
    if (size < 0) break;
    const std::string_view bytes(frame.data(), static_cast<std::size_t>(size));
    if (bytes.size() < kFrameHmacSize) continue;
    const std::string_view payload = bytes.substr(kFrameHmacSize);
    const auto hmac = frame_hmac(key_, payload);
    if (hmac && gnutls_memcmp(hmac->data(), bytes.data(), kFrameHmacSize) == 0) {
      received.payloads.emplace_back(payload);
    }
  }
  tpacket_stats counts{};  // reading resets them
  socklen_t size = sizeof counts;
  received.overloaded =
      ::getsockopt(socket_.get(), SOL_PACKET, PACKET_STATISTICS, &counts, &size) != 0 ||
      counts.tp_drops > 0;
  return received;
}

}  // namespace clusterd::host
