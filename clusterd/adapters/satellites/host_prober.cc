#include "clusterd/adapters/satellites/host_prober.h"

#include <random>
#include <utility>

#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/adapters/corosync/sealed_datagram.h"
#include "clusterd/adapters/satellites/host_probe.h"
#include "clusterd/os/file.h"

namespace clusterd::satellites {
namespace {

// Returns true for IPv6 on a host that has disabled it.
bool lacks_family(int family) {
  return !Descriptor(::socket(family, SOCK_DGRAM | SOCK_CLOEXEC, 0)) && errno == EAFNOSUPPORT;
}

}  // namespace

HostProber::HostProber()
    : session_(std::uint64_t{std::random_device{}()} << 32 | std::random_device{}()) {}

void HostProber::configure(std::span<const std::string> secrets, std::uint16_t port) {
  if (std::exchange(port_, port) != port) sockets_.clear();
  const std::vector<std::string> keys = host_probe_keys(secrets);
  if (std::exchange(keys_, keys) == keys) return;
  // The next round opens a socket again, and reports the error.
  std::erase_if(sockets_, [&](const auto& socket) {
    return !corosync::accept_only_marked(socket.second, keys_);
  });
}

// With the satellites' port, connection tracking knows the probes of a restarted daemon, and
// etc/setup/libvirt-filter can exempt them. Any other port will do if a local user occupies it.
Result<int> HostProber::socket_for(const sockaddr_storage& address) {
  if (!sockets_.contains(address.ss_family)) {
    const char* any = address.ss_family == AF_INET6 ? "::" : "0.0.0.0";
    auto socket = corosync::open_probe_socket(any, port_);
    if (!socket) socket = corosync::open_probe_socket(any, 0);
    if (!socket) return socket.error();
    if (!corosync::accept_only_marked(socket.value(), keys_)) {
      return system_error("cannot filter the replies to probes", errno);
    }
    sockets_[address.ss_family] = std::move(socket).value();
  }
  return sockets_.at(address.ss_family).get();
}

// A probe that cannot be sent is lost, because this voter then does not reach that address.
Status HostProber::send_round(const ProbeTable& table) {
  for (const auto& [id, addresses] : table.addresses()) {
    if (keys_.empty()) return Error{"Corosync's key /etc/corosync/authkey cannot be read"};
    for (std::size_t link = 0; link < addresses.size(); ++link) {
      const sockaddr_storage to = corosync::socket_address(addresses[link], port_);
      const Result<int> socket = socket_for(to);
      if (!socket && lacks_family(to.ss_family)) continue;
      if (!socket) return socket.error();
      const std::string datagram = seal_host_probe(
          {id, static_cast<std::uint8_t>(link), session_, table.round()}, keys_.front());
      ::sendto(socket.value(), datagram.data(), datagram.size(), 0,
               reinterpret_cast<const sockaddr*>(&to), sizeof to);
    }
  }
  return ok_status();
}

void HostProber::add_events(std::vector<pollfd>& events) const {
  for (const auto& [family, socket] : sockets_) events.push_back({socket.get(), POLLIN, 0});
}

void HostProber::receive(ProbeTable& table) {
  constexpr int kMaxBatch = 4096;  // two rounds of the largest cluster
  for (const auto& [family, socket] : sockets_) {
    for (int count = 0; count < kMaxBatch; ++count) {
      char buffer[kMaxProbeSize];
      const ssize_t size = ::recv(socket.get(), buffer, sizeof buffer, 0);
      if (size < 0) break;
      const auto opened = open_host_probe({buffer, static_cast<std::size_t>(size)}, keys_);
      if (!opened || !opened->probe.is_echo || opened->probe.session != session_) continue;
      table.on_echo(opened->probe.satellite, opened->probe.link, opened->probe.round);
    }
  }
}

}  // namespace clusterd::satellites
