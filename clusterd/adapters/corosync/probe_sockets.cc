#include "clusterd/adapters/corosync/probe_sockets.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <linux/filter.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>

#include <algorithm>
#include <array>
#include <span>
#include <utility>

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

bool attach_program(const Descriptor& socket, int option, std::span<sock_filter> code) {
  const sock_fprog program{static_cast<std::uint16_t>(code.size()), code.data()};
  return ::setsockopt(socket.get(), SOL_SOCKET, option, &program, sizeof program) == 0;
}

// Steers datagrams with the mark to the second socket of the port, and all others to the first. A
// filter on a single socket would not do, because it counts its discards as overflows.
bool steer_by_mark(const Descriptor& socket, std::string_view mark) {
  const auto word = [&](std::size_t at) {
    std::uint32_t value = 0;
    for (const char byte : mark.substr(at, 4)) value = value << 8 | static_cast<std::uint8_t>(byte);
    return value;
  };
  // A load beyond the end of the datagram returns 0; see socket(7), SO_ATTACH_REUSEPORT_CBPF.
  std::array<sock_filter, 6> code{{{BPF_LD | BPF_W | BPF_ABS, 0, 0, 0},
                                   {BPF_JMP | BPF_JEQ | BPF_K, 0, 3, word(0)},
                                   {BPF_LD | BPF_W | BPF_ABS, 0, 0, 4},
                                   {BPF_JMP | BPF_JEQ | BPF_K, 0, 1, word(4)},
                                   {BPF_RET | BPF_K, 0, 0, 1},
                                   {BPF_RET | BPF_K, 0, 0, 0}}};
  return attach_program(socket, SO_ATTACH_REUSEPORT_CBPF, code);
}

// The default path MTU discovery stays on. A router that reports a lower MTU then causes
// fragmentation, so that only a link that drops large packets silently counts as narrow.
Result<Descriptor> open_probe_socket(const std::string& address, std::uint16_t port) {
  const sockaddr_storage local = socket_address(address, port);
  Descriptor socket(::socket(local.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const auto set = [&](int level, int option, int value) {
    return ::setsockopt(socket.get(), level, option, &value, sizeof value) == 0;
  };
  // The address may be missing while its interface is down. Only the same user can share the port.
  if (!socket || !set(IPPROTO_IP, IP_FREEBIND, 1) || !set(SOL_SOCKET, SO_REUSEPORT, 1) ||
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
  return mark_of(key) + tag_of(body, key) + to_bytes(body);
}

std::optional<LinkProbe> open_probe(std::string_view datagram, std::string_view key) {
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
  LinkProbe probe;
  Reader reader(body);  // a later version may append members
  reader.read(probe);
  return reader.ok() ? std::optional(std::move(probe)) : std::nullopt;
}

Status ProbeSockets::configure(const KnetLinks& links) {
  const std::string key = tag_of(links.key, "clusterd link probe");
  if (std::exchange(key_, key) != key) sockets_.clear();  // they have the old mark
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
      if (Status opened = open(path.link, endpoint.address); !opened) status = opened;
    }
  }
  return status;
}

Status ProbeSockets::open(std::uint8_t link, const std::string& address) {
  auto sink = open_probe_socket(address, port_);
  if (!sink) return sink.error();
  auto socket = open_probe_socket(address, port_);
  if (!socket) return socket.error();
  std::array<sock_filter, 1> discard{{{BPF_RET | BPF_K, 0, 0, 0}}};
  if (!attach_program(sink.value(), SO_ATTACH_FILTER, discard) ||
      !steer_by_mark(socket.value(), mark_of(key_))) {
    return system_error(fmt::format("cannot filter UDP port {} of {}", port_, address), errno);
  }
  sockets_[link] = {address, std::move(sink).value(), std::move(socket).value()};
  return ok_status();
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

std::map<std::uint8_t, std::uint32_t> ProbeSockets::receive(LinkTable& table) {
  constexpr int kMaxBatch = 2048;   // a flood must not stall the main loop
  std::array<char, 2048> buffer{};  // only padding is cut off
  const auto new_drops = [](const Descriptor& socket, std::uint32_t& before) {
    const std::uint32_t drops = dropped_datagrams(socket);
    return drops - std::exchange(before, drops);
  };
  std::map<std::uint8_t, std::uint32_t> foreign;
  for (auto& [link, socket] : sockets_) {
    // Otherwise, a flood of captured probes could make the link appear bad.
    const std::uint32_t drops = new_drops(socket.descriptor, socket.drops);
    if (drops != 0) table.excuse_drops(link);
    foreign[link] = drops + new_drops(socket.sink, socket.discards);
    for (int count = 0; count < kMaxBatch; ++count) {
      const ssize_t size = ::recv(socket.descriptor.get(), buffer.data(), buffer.size(), 0);
      if (size < 0) break;
      const auto probe = open_probe({buffer.data(), static_cast<std::size_t>(size)}, key_);
      if (probe && probe->link == link) table.receive(*probe);
      if (!probe) ++foreign[link];
    }
  }
  return foreign;
}

}  // namespace clusterd::corosync
