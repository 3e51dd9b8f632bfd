#include "fencing/storage/beater.h"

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

#include "clusterd/adapters/process/packet_line.h"
#include "fencing/storage/slot_device.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd {
namespace {

constexpr Duration kShortestPause{100};  // also where each look takes a second

std::int64_t wall_clock() {
  timespec now{};
  clock_gettime(CLOCK_REALTIME, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

Slot heartbeat(const HeartbeatOrder& order) {
  const auto now = static_cast<std::uint64_t>(boottime().time_since_epoch().count());
  return Slot{order.cluster, order.self, now, wall_clock()};
}

HeartbeatWord look(SlotDevice& device, const HeartbeatOrder& order) {
  HeartbeatWord word;
  word.begun = boottime();
  const auto begun = std::chrono::steady_clock::now();
  auto seen = device.look(heartbeat(order), order.highest);
  const auto took = std::chrono::steady_clock::now() - begun;
  word.took =
      static_cast<std::uint64_t>(std::chrono::round<std::chrono::microseconds>(took).count());
  if (auto* failed = std::get_if<LookFailed>(&seen)) {
    word.failure = failed->how;
    word.problem = std::move(failed->problem);
  } else {
    word.hearts = std::get<FlatMap<NodeId, Heart>>(std::move(seen));
  }
  return word;
}

}  // namespace

struct Beater::Line {
  std::mutex mutex;
  int client = -1;  // guarded; -1: no daemon is there

  void set(int fd) {
    const std::lock_guard lock(mutex);
    if (client >= 0) ::close(client);
    client = fd;
  }
  // A daemon that does not read misses it.
  void tell(const HeartbeatWord& word) {
    const std::string packet = to_packet(word);
    const std::lock_guard lock(mutex);
    if (client >= 0) {
      static_cast<void>(send(client, packet.data(), packet.size(), MSG_NOSIGNAL | MSG_DONTWAIT));
    }
  }
};

struct Beater::Work {
  Work(std::string its_name, std::string its_path)
      : name(std::move(its_name)), path(std::move(its_path)) {}

  const std::string name;
  const std::string path;
  std::mutex mutex;
  std::condition_variable changed;
  HeartbeatOrder order;  // guarded, as is `over`
  bool over = false;
};

Result<std::unique_ptr<Beater>> Beater::create(const std::string& socket) {
  const auto listener = listen_for_packets(socket);
  if (!listener) return listener.error();
  return std::unique_ptr<Beater>(new Beater(listener.value()));
}

Beater::Beater(int listener) : listener_(listener), line_(std::make_shared<Line>()) {}

Beater::~Beater() {
  obey({});
  line_->set(-1);
  ::close(listener_);
}

void Beater::turn(Duration most) {
  std::array<pollfd, 2> waits{{{listener_, POLLIN, 0}, {line_->client, POLLIN, 0}}};
  if (poll(waits.data(), waits.size(), static_cast<int>(most.count())) <= 0) return;
  if (waits[1].revents != 0) listen_to();
  if (waits[0].revents != 0) welcome();
}

// The newest daemon is the one that counts.
void Beater::welcome() {
  const int client = accept4(listener_, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
  if (client >= 0) line_->set(client);
}

// Whoever hangs up leaves his order behind: his host lives on.
void Beater::listen_to() {
  std::vector<char> packet(kLargestPacket);
  const ssize_t got = recv(line_->client, packet.data(), packet.size(), 0);
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
  const auto order = from_packet<HeartbeatOrder>(
      {packet.data(), static_cast<std::size_t>(std::max<ssize_t>(got, 0))});
  if (!order) return line_->set(-1);
  obey(*order);
}

void Beater::obey(const HeartbeatOrder& order) {
  for (auto work = works_.begin(); work != works_.end();) {
    const auto path = order.paths.find(work->first);
    const bool stays = path != order.paths.end() && path->second == work->second->path;
    if (!stays) {
      const std::lock_guard lock(work->second->mutex);
      work->second->over = true;
      work->second->changed.notify_all();
    }
    work = stays ? std::next(work) : works_.erase(work);
  }
  for (const auto& [name, path] : order.paths) {
    std::shared_ptr<Work>& work = works_[name];
    const bool fresh = !work;
    if (fresh) work = std::make_shared<Work>(name, path);
    {
      const std::lock_guard lock(work->mutex);
      work->order = order;
    }
    // Nobody waits for it: it may hang in the storage for ever.
    if (fresh) std::thread([work, line = line_] { beat(work, line); }).detach();
  }
}

void Beater::beat(const std::shared_ptr<Work>& work, const std::shared_ptr<Line>& line) {
  SlotDevice device(work->path);
  for (std::unique_lock lock(work->mutex); !work->over;) {
    const HeartbeatOrder order = work->order;
    lock.unlock();
    HeartbeatWord word = look(device, order);
    word.storage = work->name;
    word.path = work->path;
    line->tell(word);
    const Instant next = std::max(word.begun + kHeartbeatInterval, boottime() + kShortestPause);
    lock.lock();
    work->changed.wait_for(lock, next - boottime(), [&] { return work->over; });
  }
}

}  // namespace clusterd
