#include "clusterd/adapters/satellites/beacon.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>

#include "clusterd/adapters/corosync/sealed_datagram.h"
#include "clusterd/adapters/satellites/host_probe.h"
#include "clusterd/os/file.h"

namespace clusterd::satellites {
namespace {

constexpr std::size_t kMaxBeaconAddresses = 64;

}  // namespace

Status Beacon::configure(const BeaconSettings& settings) {
  self_ = settings.self;
  const std::vector<std::string> keys = host_probe_keys(settings.secrets);
  const bool has_new_keys = std::exchange(keys_, keys) != keys;
  auto before = std::exchange(sockets_, {});
  // The voters probe the addresses in the cluster state, which a change of the list leaves as they
  // are. The former ones therefore stay in use, or a sound host would be fenced (R42).
  std::vector<std::string> addresses = settings.addresses;
  for (const auto& [endpoint, socket] : before) {
    const bool is_former = std::ranges::count(addresses, endpoint.first) == 0;
    if (is_former && addresses.size() < kMaxBeaconAddresses) addresses.push_back(endpoint.first);
  }
  Status status = ok_status();
  for (const std::string& address : addresses) {
    auto known = before.extract({address, settings.port});
    auto socket = known ? Result<Descriptor>(std::move(known.mapped()))
                        : corosync::open_probe_socket(address, settings.port);
    if (!socket) {
      status = socket.error();
    } else if ((!known || has_new_keys) && !corosync::accept_only_marked(socket.value(), keys_)) {
      status = system_error("cannot filter the probes at " + address, errno);
    } else {
      sockets_[{address, settings.port}] = std::move(socket).value();
    }
  }
  return status;
}

void Beacon::run_once(Duration timeout) {
  std::vector<pollfd> events;
  for (const auto& [address, socket] : sockets_) events.push_back({socket.get(), POLLIN, 0});
  if (::poll(events.data(), events.size(), static_cast<int>(timeout.count())) <= 0) return;
  for (const auto& [address, socket] : sockets_) echo(socket);
}

// An echo that cannot be sent is lost, which the voter measures.
void Beacon::echo(const Descriptor& socket) const {
  constexpr int kMaxBatch = 64;  // a flood on one link must not starve the others
  for (int count = 0; count < kMaxBatch; ++count) {
    char buffer[kMaxProbeSize];
    sockaddr_storage from{};
    socklen_t from_size = sizeof from;
    auto* voter = reinterpret_cast<sockaddr*>(&from);
    const ssize_t size = ::recvfrom(socket.get(), buffer, sizeof buffer, 0, voter, &from_size);
    if (size < 0) return;
    auto opened = open_host_probe({buffer, static_cast<std::size_t>(size)}, keys_);
    if (!opened || opened->probe.is_echo || opened->probe.satellite != self_) continue;
    opened->probe.is_echo = true;
    const std::string datagram = seal_host_probe(opened->probe, opened->key);
    ::sendto(socket.get(), datagram.data(), datagram.size(), 0, voter, from_size);
  }
}

}  // namespace clusterd::satellites
