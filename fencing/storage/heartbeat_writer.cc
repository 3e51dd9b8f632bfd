#include "fencing/storage/heartbeat_writer.h"

#include <poll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <cstdio>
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

HeartbeatResult poll_storage(SlotDevice& device, const HeartbeatRequest& request,
                             RenewerService& renewer) {
  HeartbeatResult result;
  result.begun = watchdog::boottime();
  Slot ours = heartbeat(request);
  const Result<SlotKeys> keys = renewer.prepare(ours);
  if (!keys) {
    result.failure = PollFailure::unusable;
    result.problem = "Corosync's key is not available: " + keys.error().message;
    return result;
  }
  const auto begun = std::chrono::steady_clock::now();
  auto seen = device.poll(ours, request.highest, keys.value());
  const auto duration = std::chrono::steady_clock::now() - begun;
  result.duration =
      static_cast<std::uint64_t>(std::chrono::round<std::chrono::microseconds>(duration).count());
  if (auto* failed = std::get_if<PollError>(&seen)) {
    result.failure = failed->how;
    result.problem = std::move(failed->problem);
  } else {
    result.heartbeats = std::get<FlatMap<NodeId, HeartbeatSlot>>(std::move(seen));
    renewer.receive_slots(result.heartbeats);
    for (auto& [id, slot] : result.heartbeats) slot.received.clear();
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
  void reply(decltype(HeartbeatReply::body) body) {
    const std::string packet = to_bytes(HeartbeatReply{kHeartbeatVersion, std::move(body)});
    const std::lock_guard lock(mutex);
    if (!client) return;
    static_cast<void>(
        send(client.get(), packet.data(), packet.size(), MSG_NOSIGNAL | MSG_DONTWAIT));
  }
};

struct HeartbeatWriter::Poller {
  Poller(std::string storage_name, std::string storage_path, std::string own_socket)
      : name(std::move(storage_name)),
        path(std::move(storage_path)),
        socket(std::move(own_socket)) {}

  const std::string name;
  const std::string path;
  const std::string socket;
  std::mutex mutex;
  std::condition_variable changed;
  HeartbeatRequest request;  // guarded by `mutex`, like `stopped`
  bool stopped = false;
};

Result<std::unique_ptr<HeartbeatWriter>> HeartbeatWriter::create(RenewerOptions options) {
  const auto listening = listen_for_packets(options.socket);
  if (!listening) return listening.error();
  Descriptor listener(listening.value());
  // The socket must exist before the file is read: see HeartbeatClient::unreachable().
  const auto saved = read_saved_request(options.socket);
  std::string socket = options.socket;
  auto renewer = RenewerService::start(std::move(options));
  if (!renewer) return renewer.error();
  std::unique_ptr<HeartbeatWriter> writer(
      new HeartbeatWriter(std::move(socket), std::move(listener), std::move(renewer).value()));
  if (!saved) {
    std::fprintf(stderr, "%s\n", saved.error().message.c_str());
  } else if (saved.value()) {
    writer->renewer_->configure(*saved.value());
    writer->apply_request(*saved.value());
  }
  return writer;
}

HeartbeatWriter::HeartbeatWriter(std::string socket, Descriptor listener,
                                 std::shared_ptr<RenewerService> renewer)
    : socket_(std::move(socket)),
      listener_(std::move(listener)),
      connection_(std::make_shared<Connection>()),
      renewer_(std::move(renewer)) {}

HeartbeatWriter::~HeartbeatWriter() {
  renewer_->stop();
  apply_request({});
  connection_->set(-1);
}

bool HeartbeatWriter::run_once(Duration timeout) {
  std::vector<pollfd> waits = renewer_->waits();
  waits.insert(waits.begin(),
               {{listener_.get(), POLLIN, 0}, {connection_->client.get(), POLLIN, 0}});
  const Duration left =
      std::clamp(std::min(next_ping_, next_report_) - watchdog::boottime(), Duration(0), timeout);
  if (poll(waits.data(), waits.size(), static_cast<int>(left.count())) > 0) {
    if (waits[1].revents != 0) receive_request();
    if (waits[0].revents != 0) accept_client();
  }
  next_ping_ = renewer_->advance();
  const Instant now = watchdog::boottime();
  if (now < next_report_) return true;
  next_report_ = now + kHeartbeatInterval;
  if (auto report = renewer_->report()) connection_->reply(std::move(*report));
  return renewer_->owns_socket();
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
  // ECONNRESET only reports unread replies. The last request of the daemon may still be waiting.
  if (got < 0 && (errno == EAGAIN || errno == EINTR || errno == ECONNRESET)) return;
  const auto request = from_packet<HeartbeatRequest>(
      {packet.data(), static_cast<std::size_t>(std::max<ssize_t>(got, 0))});
  if (!request) return connection_->set(-1);
  renewer_->configure(*request);
  next_report_ = {};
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
    if (fresh) poller = std::make_shared<Poller>(name, path, socket_);
    {
      const std::lock_guard lock(poller->mutex);
      poller->request = request;
    }
    // The thread is never joined, because it may block on the storage indefinitely.
    if (!fresh) continue;
    std::thread([poller, connection = connection_, renewer = renewer_] {
      run_poller(poller, connection, *renewer);
    }).detach();
  }
}

void HeartbeatWriter::run_poller(const std::shared_ptr<Poller>& poller,
                                 const std::shared_ptr<Connection>& connection,
                                 RenewerService& renewer) {
  SlotDevice device(poller->path, poller->socket);
  for (std::unique_lock lock(poller->mutex); !poller->stopped;) {
    const HeartbeatRequest request = poller->request;
    lock.unlock();
    HeartbeatResult result = poll_storage(device, request, renewer);
    result.storage = poller->name;
    result.path = poller->path;
    connection->reply(result);
    const Instant next =
        std::max(result.begun + kHeartbeatInterval, watchdog::boottime() + kShortestPause);
    lock.lock();
    poller->changed.wait_for(lock, next - watchdog::boottime(), [&] { return poller->stopped; });
  }
}

}  // namespace clusterd::storage
