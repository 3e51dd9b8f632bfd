#include "fencing/storage/renewer_service.h"

#include <netinet/in.h>
#include <sys/stat.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <thread>
#include <utility>

#include "clusterd/os/file.h"
#include "clusterd/os/packet_socket.h"
#include "fencing/watchdog/boottime.h"
#include "fencing/watchdog/watchdog_protocol.h"

namespace clusterd::storage {
namespace {

// The nodes must agree on a replaced key well within a lease.
constexpr Duration kKeyInterval{2000};
constexpr Duration kEndpointInterval{20000};
// A flood of datagrams must not keep the main thread from its other work.
constexpr int kDatagramsPerTurn = 256;

const sockaddr* as_sockaddr(const sockaddr_storage& address) {
  return reinterpret_cast<const sockaddr*>(&address);
}

Result<Descriptor> bind_datagram_socket(const sockaddr_storage& address) {
  Descriptor socket(::socket(address.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const int on = 1;
  // The address may be missing while its interface is down.
  if (!socket || setsockopt(socket.get(), IPPROTO_IP, IP_FREEBIND, &on, sizeof on) != 0 ||
      bind(socket.get(), as_sockaddr(address), sizeof address) != 0) {
    return system_error("Cannot use the UDP port for watchdog leases", errno);
  }
  return socket;
}

}  // namespace

Result<std::shared_ptr<RenewerService>> RenewerService::start(RenewerOptions options) {
  struct stat socket {};
  if (stat(options.socket.c_str(), &socket) != 0) return system_error(options.socket, errno);
  std::shared_ptr<RenewerService> service(new RenewerService(std::move(options), socket.st_ino));
  service->restore_memory();
  // The thread is never joined, because it blocks for as long as Corosync hangs.
  std::thread([service] { service->follow_corosync(); }).detach();
  return service;
}

RenewerService::RenewerService(RenewerOptions options, ino_t socket_inode)
    : options_(std::move(options)), socket_inode_(socket_inode), renewer_(watchdog::boottime()) {}

void RenewerService::stop() {
  const std::lock_guard lock(mutex_);
  stopped_ = true;
  sockets_.clear();
  changed_.notify_all();
}

void RenewerService::configure(const HeartbeatRequest& request) {
  const std::lock_guard lock(mutex_);
  if (request.port != request_.port ||
      (request.renewer && request.renewer->votes != renewer_.request().votes)) {
    has_endpoints_of_request_ = false;
  }
  request_ = request;
  if (request.renewer) renewer_.configure(*request.renewer);
  changed_.notify_all();
}

void RenewerService::follow_corosync() {
  Instant endpoints_due;
  for (std::unique_lock lock(mutex_); !stopped_;) {
    if (request_.paths.empty() && !renewer_.is_active()) {
      changed_.wait(lock);
      continue;
    }
    const std::uint16_t port = renewer_.is_active() ? request_.port : 0;
    const bool reads_endpoints = port != 0 && (!std::exchange(has_endpoints_of_request_, true) ||
                                               watchdog::boottime() >= endpoints_due);
    lock.unlock();
    Result<SlotKeys> keys = options_.read_keys();
    std::optional<Result<std::vector<RenewerEndpoint>>> endpoints;
    if (reads_endpoints) endpoints = options_.read_endpoints(port);
    lock.lock();
    if (keys || !keys_) keys_ = std::move(keys);
    if (port == 0) {
      endpoints_.clear();
      has_endpoints_of_request_ = false;
    } else if (endpoints && endpoints->ok()) {
      endpoints_ = std::move(*endpoints).value();
      endpoints_due = watchdog::boottime() + kEndpointInterval;
    } else if (endpoints) {
      endpoints_due = {};
    }
    save_memory();
    changed_.wait_for(lock, kKeyInterval, [this] { return stopped_; });
  }
}

void RenewerService::restore_memory() {
  auto memory = load_renewer_memory(options_.socket);
  if (!memory) {
    std::fprintf(stderr, "%s\n", memory.error().message.c_str());
  } else if (const std::optional<RenewerMemory>& saved = memory.value()) {
    keys_ = saved->keys;
    endpoints_ = saved->endpoints;
  }
}

// The file belongs to the process that has the socket. A failure is retried with the next keys.
void RenewerService::save_memory() {
  if (stopped_ || !keys_ || !owns_socket()) return;
  const Status saved = save_renewer_memory(options_.socket, {keys_.value(), endpoints_});
  const std::string problem = saved ? "" : saved.error().message;
  if (!saved && problem != save_problem_) std::fprintf(stderr, "%s\n", problem.c_str());
  save_problem_ = problem;
}

std::vector<pollfd> RenewerService::waits() const {
  const std::lock_guard lock(mutex_);
  std::vector<pollfd> waits;
  for (const auto& [link, bound] : sockets_) waits.push_back({bound.socket.get(), POLLIN, 0});
  return waits;
}

Instant RenewerService::advance() {
  const std::lock_guard lock(mutex_);
  if (!renewer_.is_active()) {
    sockets_.clear();
    return Instant::max();
  }
  for (const auto& [link, bound] : sockets_) receive_datagrams(bound.socket.get());
  extend_watchdog();
  const Instant now = watchdog::boottime();
  const Duration interval = renewer_.request().interval;
  if (now >= next_ping_ || next_ping_ > now + interval) {
    next_ping_ = now + interval;
    bind_sockets();
    send_pings();
  }
  return next_ping_;
}

void RenewerService::bind_sockets() {
  std::map<std::uint32_t, LinkSocket> before = std::exchange(sockets_, {});
  for (const RenewerEndpoint& own : endpoints_) {
    if (own.node != request_.self.node) continue;
    LinkSocket& bound = sockets_[own.link] = std::move(before[own.link]);
    if (bound.socket && std::memcmp(&bound.address, &own.address, sizeof own.address) == 0)
      continue;
    bound.address = own.address;
    bound.socket.reset();
    auto opened = bind_datagram_socket(own.address);
    const std::string problem = opened ? "" : opened.error().message;
    if (!opened && problem != bound.problem) std::fprintf(stderr, "%s\n", problem.c_str());
    bound.problem = problem;
    if (opened) bound.socket = std::move(opened).value();
  }
}

// A datagram is a slot that acknowledges only its receiver, so it fits into the smallest packet.
void RenewerService::send_pings() {
  if (!keys_) return;
  const auto now = static_cast<std::uint64_t>(watchdog::boottime().time_since_epoch().count());
  for (const RenewerEndpoint& peer : endpoints_) {
    const auto from = sockets_.find(peer.link);
    if (peer.node == request_.self.node || from == sockets_.end() || !from->second.socket) continue;
    Slot ping{request_.cluster, request_.self, now};
    const auto accepted = renewer_.accepted().find(peer.node);
    if (accepted != renewer_.accepted().end()) ping.received[peer.node] = accepted->second;
    const std::string bytes = to_bytes(signed_slot(std::move(ping), keys_.value()));
    // A datagram that cannot be sent is lost like any other, which LeasePaths::network reports.
    static_cast<void>(sendto(from->second.socket.get(), bytes.data(), bytes.size(), 0,
                             as_sockaddr(peer.address), sizeof peer.address));
  }
}

void RenewerService::receive_datagrams(int socket) {
  std::array<char, 512> bytes{};
  for (int count = 0; socket >= 0 && count < kDatagramsPerTurn; ++count) {
    const ssize_t got = recv(socket, bytes.data(), bytes.size(), 0);
    if (got < 0) return;
    const auto slot = from_bytes<Slot>({bytes.data(), static_cast<std::size_t>(got)});
    if (!slot || slot->cluster != request_.cluster || !keys_) continue;
    receive(LeasePath::network, slot->host.node, verify_slot(*slot, keys_.value()));
  }
}

void RenewerService::receive(LeasePath path, NodeId sender, const HeartbeatSlot& ping) {
  // Without a key, any writer of the storage could keep an isolated node alive.
  if (stopped_ || !keys_ || keys_.value().current.empty()) return;
  // A daemon that does not find this process at the socket concludes that it acknowledges nothing.
  if (!owns_socket()) return;
  renewer_.receive(path, sender, ping, watchdog::boottime());
}

// A failure is retried in the next turn. The daemon reports a clusterd-watchdog that is not
// running.
void RenewerService::extend_watchdog() {
  // The server sends its status to every client after a change.
  for (watchdog::WatchdogReply unused; watchdog_;) {
    const ssize_t got = recv(watchdog_.get(), &unused, sizeof unused, 0);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) break;
    if (got > 0) continue;
    // A restarted server needs the deadline before the hardware timeout ends.
    watchdog_.reset();
    extended_ = {};
  }
  const Instant until = renewer_.until();
  if (until <= extended_) return;
  if (!watchdog_) watchdog_ = connect_for_packets(options_.watchdog_socket);
  if (!watchdog_) return;
  watchdog::WatchdogRequest request;
  request.until_ms = until.time_since_epoch().count();
  request.extend_only = 1;
  if (send(watchdog_.get(), &request, sizeof request, MSG_NOSIGNAL) < 0) return watchdog_.reset();
  extended_ = until;
}

bool RenewerService::owns_socket() const {
  struct stat socket {};
  return stat(options_.socket.c_str(), &socket) == 0 && socket.st_ino == socket_inode_;
}

std::optional<RenewerReported> RenewerService::report() const {
  const std::lock_guard lock(mutex_);
  if (renewer_.request().serial == 0) return std::nullopt;
  return renewer_.report(watchdog::boottime());
}

Result<SlotKeys> RenewerService::prepare(Slot& ours) const {
  const std::lock_guard lock(mutex_);
  for (const auto& [id, ping] : renewer_.accepted()) {
    if (ours.received.size() < kMaxSlotPings) ours.received[id] = ping;
  }
  return keys_;
}

void RenewerService::receive_slots(const FlatMap<NodeId, HeartbeatSlot>& slots) {
  const std::lock_guard lock(mutex_);
  for (const auto& [id, slot] : slots) receive(LeasePath::storage, id, slot);
  extend_watchdog();
}

}  // namespace clusterd::storage
