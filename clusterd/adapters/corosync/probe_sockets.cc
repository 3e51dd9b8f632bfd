#include "clusterd/adapters/corosync/probe_sockets.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>

#include <algorithm>
#include <array>
#include <utility>

#include "clusterd/base/assert.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::corosync {
namespace {

constexpr std::size_t kTagSize = 32;

std::string tag_of(std::string_view text, std::string_view key) {
  std::string tag(kTagSize, '\0');
  const int status = gnutls_hmac_fast(GNUTLS_MAC_SHA256, key.data(), key.size(), text.data(),
                                      text.size(), tag.data());
  CLUSTERD_ASSERT(status == 0);
  return tag;
}

// The default path MTU discovery stays on. A router that reports a lower MTU then causes
// fragmentation, so that only a link that drops large packets silently counts as narrow.
Result<Descriptor> open_probe_socket(const std::string& address, std::uint16_t port) {
  const sockaddr_storage local = socket_address(address, port);
  Descriptor socket(::socket(local.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const auto set = [&](int level, int option, int value) {
    return ::setsockopt(socket.get(), level, option, &value, sizeof value) == 0;
  };
  // The address may be missing while its interface is down.
  if (!socket || !set(IPPROTO_IP, IP_FREEBIND, 1) ||
      ::bind(socket.get(), reinterpret_cast<const sockaddr*>(&local), sizeof local) != 0) {
    return system_error(fmt::format("cannot use UDP port {} of {}", port, address), errno);
  }
  // The defaults also work, but only for a few nodes. knet's own packets have the same priority.
  set(SOL_SOCKET, SO_SNDBUFFORCE, 2 << 20);
  set(SOL_SOCKET, SO_RCVBUFFORCE, 2 << 20);
  set(SOL_SOCKET, SO_PRIORITY, 6);
  return socket;
}

std::uint32_t dropped_datagrams(const Descriptor& socket) {
  std::array<std::uint32_t, SK_MEMINFO_VARS> counters{};
  socklen_t size = sizeof counters;
  ::getsockopt(socket.get(), SOL_SOCKET, SO_MEMINFO, counters.data(), &size);
  return counters[SK_MEMINFO_DROPS];
}

}  // namespace

std::string seal_probe(const LinkProbe& probe, std::string_view key) {
  const std::string body = to_bytes(probe);
  return tag_of(body, key) + to_bytes(body);
}

std::optional<LinkProbe> open_probe(std::string_view datagram, std::string_view key) {
  if (datagram.size() < kTagSize) return std::nullopt;
  std::string body;
  Reader sealed(datagram.substr(kTagSize));
  sealed.read(body);
  if (!sealed.ok() || gnutls_memcmp(tag_of(body, key).data(), datagram.data(), kTagSize) != 0) {
    return std::nullopt;
  }
  LinkProbe probe;
  Reader reader(body);  // a later version may append members
  reader.read(probe);
  return reader.ok() ? std::optional(std::move(probe)) : std::nullopt;
}

Status ProbeSockets::configure(const KnetLinks& links) {
  key_ = tag_of(links.key, "clusterd link probe");
  peers_.clear();
  std::erase_if(sockets_, [&](const auto& socket) {
    const auto own = links.endpoints.find({self_, socket.first});
    return own == links.endpoints.end() || own->second.address != socket.second.address;
  });
  Status status = ok_status();
  for (const auto& [path, endpoint] : links.endpoints) {
    if (path.node != self_) {
      peers_[path] = socket_address(endpoint.address, port_);
    } else if (!sockets_.contains(path.link)) {
      auto socket = open_probe_socket(endpoint.address, port_);
      if (!socket) status = socket.error();
      if (socket) sockets_[path.link] = {endpoint.address, std::move(socket).value()};
    }
  }
  return status;
}

void ProbeSockets::send(const LinkProbe& probe) const {
  const auto socket = sockets_.find(probe.link);
  const auto peer = peers_.find({probe.to, probe.link});
  if (socket == sockets_.end() || peer == peers_.end()) return;
  const std::size_t headers = peer->second.ss_family == AF_INET ? 28 : 48;  // of IP and UDP
  std::string datagram = seal_probe(probe, key_);
  if (probe.size > datagram.size() + headers) datagram.resize(probe.size - headers);
  ::sendto(socket->second.descriptor.get(), datagram.data(), datagram.size(), 0,
           reinterpret_cast<const sockaddr*>(&peer->second), sizeof peer->second);
}

void ProbeSockets::receive(LinkTable& table) {
  constexpr int kMaxBatch = 2048;   // a flood must not stall the main loop
  std::array<char, 2048> buffer{};  // only padding is cut off
  for (auto& [link, socket] : sockets_) {
    // Otherwise, anyone who can flood the port could make the link appear lossy.
    const std::uint32_t drops = dropped_datagrams(socket.descriptor);
    if (std::exchange(socket.drops, drops) != drops) table.excuse_gaps();
    for (int count = 0; count < kMaxBatch; ++count) {
      const ssize_t size = ::recv(socket.descriptor.get(), buffer.data(), buffer.size(), 0);
      if (size < 0) break;
      const auto probe = open_probe({buffer.data(), static_cast<std::size_t>(size)}, key_);
      if (probe && probe->link == link) table.receive(*probe);
    }
  }
}

}  // namespace clusterd::corosync
