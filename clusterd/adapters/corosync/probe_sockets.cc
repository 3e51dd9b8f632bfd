#include "clusterd/adapters/corosync/probe_sockets.h"

#include <fmt/core.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>

#include <array>
#include <utility>

#include "clusterd/adapters/corosync/sealed_datagram.h"
#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::corosync {
namespace {

std::uint32_t dropped_datagrams(const Descriptor& socket) {
  std::array<std::uint32_t, SK_MEMINFO_VARS> counters{};
  socklen_t size = sizeof counters;
  ::getsockopt(socket.get(), SOL_SOCKET, SO_MEMINFO, counters.data(), &size);
  return counters[SK_MEMINFO_DROPS];
}

}  // namespace

std::string seal_probe(const LinkProbe& probe, std::string_view key) {
  return seal_datagram(to_bytes(probe), key);
}

std::optional<LinkProbe> open_probe(std::string_view datagram, std::string_view key) {
  const auto body = open_datagram(datagram, key);
  if (!body) return std::nullopt;
  LinkProbe probe;
  Reader reader(*body);  // a later version may append members
  reader.read(probe);
  return reader.ok() ? std::optional(std::move(probe)) : std::nullopt;
}

Status ProbeSockets::configure(const KnetLinks& links) {
  const std::string key = derive_key(links.key, "clusterd link probe");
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
  if (!accept_only_marked(sink.value(), {}) || !steer_by_mark(socket.value(), key_)) {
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
