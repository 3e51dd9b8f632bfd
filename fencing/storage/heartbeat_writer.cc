#include "fencing/storage/heartbeat_writer.h"

#include <poll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

#include "clusterd/os/packet_socket.h"
#include "fencing/storage/slot_device.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::storage {
namespace {

constexpr Duration kShortestPause{100};  // between polls, even if a poll exceeds the interval

std::int64_t wall_clock() {
  timespec now{};
  clock_gettime(CLOCK_REALTIME, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

Slot heartbeat(const HeartbeatRequest& request) {
  const auto now = static_cast<std::uint64_t>(watchdog::boottime().time_since_epoch().count());
  return Slot{request.cluster, request.self, now, wall_clock()};
}

HeartbeatResult poll_storage(SlotDevice& device, const HeartbeatRequest& request) {
  HeartbeatResult result;
  result.begun = watchdog::boottime();
  const auto begun = std::chrono::steady_clock::now();
  auto seen = device.poll(heartbeat(request), request.highest);
  const auto duration = std::chrono::steady_clock::now() - begun;
  result.duration =
      static_cast<std::uint64_t>(std::chrono::round<std::chrono::microseconds>(duration).count());
  if (auto* failed = std::get_if<PollError>(&seen)) {
    result.failure = failed->how;
    result.problem = std::move(failed->problem);
  } else {
    result.heartbeats = std::get<FlatMap<NodeId, HeartbeatSlot>>(std::move(seen));
  }
  return result;
}

}  // namespace

struct HeartbeatWriter::Connection {
  std::mutex mutex;
  Descriptor client;  // guarded by `mutex`; empty while no daemon is connected

  void set(int fd) {
    const std::lock_guard lock(mutex);
    client.reset(fd);
  }
  // Drops the packet if the daemon is not reading.
  void send_result(const HeartbeatResult& result) {
    const std::string packet = to_bytes(result);
    const std::lock_guard lock(mutex);
    if (!client) return;
    static_cast<void>(
        send(client.get(), packet.data(), packet.size(), MSG_NOSIGNAL | MSG_DONTWAIT));
  }
};

struct HeartbeatWriter::Poller {
  Poller(std::string storage_name, std::string storage_path)
      : name(std::move(storage_name)), path(std::move(storage_path)) {}

  const std::string name;
  const std::string path;
  std::mutex mutex;
  std::condition_variable changed;
  HeartbeatRequest request;  // guarded by `mutex`, like `stopped`
  bool stopped = false;
};

Result<std::unique_ptr<HeartbeatWriter>> HeartbeatWriter::create(const std::string& socket) {
  const auto listener = listen_for_packets(socket);
  if (!listener) return listener.error();
  return std::unique_ptr<HeartbeatWriter>(new HeartbeatWriter(listener.value()));
}

HeartbeatWriter::HeartbeatWriter(int listener)
    : listener_(listener), connection_(std::make_shared<Connection>()) {}

HeartbeatWriter::~HeartbeatWriter() {
  apply_request({});
  connection_->set(-1);
}

void HeartbeatWriter::run_once(Duration timeout) {
  std::array<pollfd, 2> waits{
      {{listener_.get(), POLLIN, 0}, {connection_->client.get(), POLLIN, 0}}};
  if (poll(waits.data(), waits.size(), static_cast<int>(timeout.count())) <= 0) return;
  if (waits[1].revents != 0) receive_request();
  if (waits[0].revents != 0) accept_client();
}

// A new connection replaces the previous one.
void HeartbeatWriter::accept_client() {
  const int client = accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
  if (client >= 0) connection_->set(client);
}

// The last request stays in force after a disconnect, because the node is still alive.
void HeartbeatWriter::receive_request() {
  std::vector<char> packet(kMaxPacket);
  const ssize_t got = recv(connection_->client.get(), packet.data(), packet.size(), 0);
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
  const auto request = from_packet<HeartbeatRequest>(
      {packet.data(), static_cast<std::size_t>(std::max<ssize_t>(got, 0))});
  if (!request) return connection_->set(-1);
  apply_request(*request);
}

void HeartbeatWriter::apply_request(const HeartbeatRequest& request) {
  for (auto poller = pollers_.begin(); poller != pollers_.end();) {
    const auto path = request.paths.find(poller->first);
    const bool stays = path != request.paths.end() && path->second == poller->second->path;
    if (!stays) {
      const std::lock_guard lock(poller->second->mutex);
      poller->second->stopped = true;
      poller->second->changed.notify_all();
    }
    poller = stays ? std::next(poller) : pollers_.erase(poller);
  }
  for (const auto& [name, path] : request.paths) {
    std::shared_ptr<Poller>& poller = pollers_[name];
    const bool fresh = !poller;
    if (fresh) poller = std::make_shared<Poller>(name, path);
    {
      const std::lock_guard lock(poller->mutex);
      poller->request = request;
    }
    // The thread is never joined, because it may block on the storage indefinitely.
    if (fresh)
      std::thread([poller, connection = connection_] { run_poller(poller, connection); }).detach();
  }
}

void HeartbeatWriter::run_poller(const std::shared_ptr<Poller>& poller,
                                 const std::shared_ptr<Connection>& connection) {
  SlotDevice device(poller->path);
  for (std::unique_lock lock(poller->mutex); !poller->stopped;) {
    const HeartbeatRequest request = poller->request;
    lock.unlock();
    HeartbeatResult result = poll_storage(device, request);
    result.storage = poller->name;
    result.path = poller->path;
    connection->send_result(result);
    const Instant next =
        std::max(result.begun + kHeartbeatInterval, watchdog::boottime() + kShortestPause);
    lock.lock();
    poller->changed.wait_for(lock, next - watchdog::boottime(), [&] { return poller->stopped; });
  }
}

}  // namespace clusterd::storage
