#include "fencing/watchdog/watchdog_server.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/units.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/os/file.h"
#include "clusterd/os/packet_socket.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::watchdog {
namespace {

constexpr Duration kOverdueInterval{50};  // between two checks of a device that is not being fed

Instant instant(std::int64_t ms) {
  return Instant(Duration(ms));
}

Instant monotonic() {
  return Instant(std::chrono::floor<Duration>(std::chrono::steady_clock::now().time_since_epoch()));
}

}  // namespace

// The reset reason file is written by detached threads, because the main thread must not block on a
// hung disk. The mutex serializes them, and a thread skips its write unless it is the newest.
struct WatchdogServer::ReasonWriter {
  std::mutex mutex;
  std::atomic<std::uint64_t> newest = 0;
};

Result<std::unique_ptr<WatchdogServer>> WatchdogServer::create(WatchdogServerOptions options) {
  const auto listener = listen_for_packets(options.socket);
  if (!listener) return listener.error();
  return std::unique_ptr<WatchdogServer>(new WatchdogServer(std::move(options), listener.value()));
}

WatchdogServer::WatchdogServer(WatchdogServerOptions options, int listener)
    : options_(std::move(options)),
      listener_(listener),
      reason_writer_(std::make_shared<ReasonWriter>()) {
  const auto saved = read_file(request_file());
  if (!saved) {
    std::fprintf(stderr, "%s\n", saved.error().message.c_str());
  } else if (saved.value() && saved.value()->size() >= kMinRequestSize) {
    const std::string& bytes = *saved.value();
    std::memcpy(static_cast<void*>(&request_), bytes.data(),
                std::min(bytes.size(), sizeof request_));
    resumes_ = true;
    if (request_.device_timeout_s > 0) {
      countdown_ = {instant(request_.fed_ms), std::chrono::seconds(request_.device_timeout_s)};
    }
    // A restarted clusterd-heartbeat may need longer for a renewal than the hardware waits.
    if (boottime() < deadline()) open();
  }
}

// The file is in memory like the socket, so this does not block, and it ends with the boot.
void WatchdogServer::save_request() const {
  WatchdogRequest saved = request_;
  saved.until_ms = deadline().time_since_epoch().count();
  if (countdown_) {
    saved.device_timeout_s = countdown_->timeout.count();
    saved.fed_ms = countdown_->fed.time_since_epoch().count();
  }
  const Status written = publish_file(request_file(), request_file() + ".new",
                                      {reinterpret_cast<const char*>(&saved), sizeof saved});
  if (written) return;
  std::fprintf(stderr, "%s\n", written.error().message.c_str());
  remove_request();  // it may have a later deadline
}

void WatchdogServer::remove_request() const {
  if (unlink(request_file().c_str()) != 0 && errno != ENOENT) std::perror(request_file().c_str());
}

bool WatchdogServer::run_once(Duration timeout) {
  std::vector<pollfd> waits{{listener_.get(), POLLIN, 0}};
  for (const auto& [fd, client] : clients_) waits.push_back({fd, POLLIN, 0});
  Duration left = timeout;
  if (device_) left = std::clamp(next_feed_ - boottime(), Duration(0), timeout);
  if (countdown_ && (expired_ || !device_)) left = std::min(left, kOverdueInterval);
  if (poll(waits.data(), waits.size(), static_cast<int>(left.count())) > 0) {
    if (waits[0].revents != 0) accept_client();
    for (std::size_t i = 1; i < waits.size(); ++i) {
      if (waits[i].revents != 0) receive_requests(waits[i].fd);
    }
  }
  if (device_ && boottime() >= next_feed_) feed();
  reset_if_overdue();
  return !closed_;
}

void WatchdogServer::accept_client() {
  const int client = accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
  if (client < 0) return;
  clients_[client].socket.reset(client);
  send_status(client, 0);
}

void WatchdogServer::receive_requests(int client) {
  // Read all queued requests before feeding, because only the last one's deadline counts.
  for (;;) {
    WatchdogRequest request;
    const ssize_t got = recv(client, &request, sizeof request, 0);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (got < static_cast<ssize_t>(kMinRequestSize)) {
      clients_.erase(client);  // its last request stays in force
      return;
    }
    clients_.at(client).last_request = request.number;
    apply_request(request);
  }
}

Instant WatchdogServer::deadline() const {
  return std::max(instant(request_.until_ms), extended_);
}

void WatchdogServer::apply_request(const WatchdogRequest& request) {
  const bool was_open = device_ != nullptr && !unstoppable_;
  if (request.extend_only != 0) {
    // Opening feeds the device, so it needs a lease like any other feeding.
    const bool reopens = resumes_ && !was_open && boottime() < instant(request.until_ms);
    if (reopens) open();
    if (device_ && !unstoppable_) {
      extended_ = std::max(extended_, instant(request.until_ms));
      save_request();
    }
    if (reopens) broadcast_status();
    return;
  }
  const std::string problem = problem_;
  const WatchdogRequest before = std::exchange(request_, request);
  // A new daemon renews an open watchdog before it knows which timeout to request. Hardware would
  // reject a timeout of 0, and the device would then be stopped although it is logged as armed.
  if (request_.timeout_s == 0) request_.timeout_s = before.timeout_s;
  resumes_ = false;
  if (request.close != 0) remove_request();
  // A close request first opens the device if necessary: after an earlier server has died, the
  // hardware timer keeps running until the device is opened and closed again.
  if (!was_open && request_.timeout_s > 0 && boottime() < instant(request.until_ms)) open();
  if (request.close != 0) close();
  const bool is_open = device_ != nullptr && !unstoppable_;
  if (is_open) save_request();
  if (request.close != 0 || is_open != was_open || problem != problem_) broadcast_status();
}

void WatchdogServer::open() {
  problem_.clear();
  expired_ = false;
  next_feed_ = boottime();
  const Instant began = monotonic();
  counter_check_ = {};
  if (std::exchange(unstoppable_, false)) {
    countdown_ = {began, device_->timeout()};
    return;
  }
  auto opened = WatchdogDevice::open(
      text_of(request_.device), std::chrono::seconds(request_.timeout_s), options_.fake_driver);
  if (!opened) {
    problem_ = opened.error().message;
    return;
  }
  device_ = std::move(opened).value();
  countdown_ = {began, device_->timeout()};
  closed_ = false;
  identity_ = device_->identity();
  unsafe_ = device_->unsafe();
  std::printf("Opened %s (%s), timeout %lld s\n", text_of(request_.device).c_str(),
              identity_.c_str(), static_cast<long long>(device_->timeout().count()));
  if (options_.software_reset == nullptr) return;
  if (const Status ready = options_.software_reset->check(text_of(request_.device)); !ready) {
    std::printf("Only the hardware can reset this node: %s\n", ready.error().message.c_str());
  }
}

void WatchdogServer::close() {
  countdown_.reset();
  if (!device_ || unstoppable_) return;
  if (device_->stop()) {
    device_.reset();
    closed_ = true;
    std::printf("Closed the watchdog\n");
  } else {
    unstoppable_ = true;
    std::printf("The watchdog cannot be stopped (nowayout) and is now fed unconditionally\n");
  }
}

void WatchdogServer::feed() {
  // Read before the lease is checked, so that a freeze cannot postpone the reset in software.
  const Instant began = monotonic();
  const Instant now = boottime();
  next_feed_ = now + std::chrono::duration_cast<Duration>(device_->timeout()) / 4;
  const bool should_feed = unstoppable_ || now < deadline();
  if (should_feed != !expired_) record_reset(!should_feed);
  expired_ = !should_feed;
  if (!should_feed) return;
  // The last feed of a lease is never omitted, which would bring the reset forward.
  if (countdown_ && check_counter() && next_feed_ < deadline()) return;
  const Status fed = device_->feed();
  if (fed && countdown_) {
    countdown_ = {began, device_->timeout()};
    const std::optional<int> counter = device_->counter();
    counter_check_.fed(monotonic(), counter);
    save_request();
  }
  const std::string problem = fed ? "" : fed.error().message;
  if (problem == problem_) return;
  problem_ = problem;
  broadcast_status();
}

bool WatchdogServer::check_counter() {
  if (!unsafe_.empty()) return false;
  const Instant now = monotonic();
  const CounterCheck::Result result =
      counter_check_.evaluate(now, device_->counter(), device_->timeout());
  if (result == CounterCheck::Result::is_stuck) {
    unsafe_ =
        fmt::format("the counter of {} is stuck, so it would not reset a hung host", identity_);
    std::fprintf(stderr, "The watchdog is unsafe: %s\n", unsafe_.c_str());
    broadcast_status();
  }
  return result == CounterCheck::Result::needs_time;
}

// Nothing between the decision and the reset may wait for a disk, not even a log message.
void WatchdogServer::reset_if_overdue() {
  if (!countdown_ || options_.software_reset == nullptr || boottime() < deadline()) return;
  const Duration unfed = monotonic() - countdown_->fed;
  const Duration due = software_reset_delay(countdown_->timeout);
  const std::string device = text_of(request_.device);
  if (unfed >= due) {
    const Status reset = options_.software_reset->reset(device);
    if (reset || std::exchange(reset_problem_, reset.error().message) == reset.error().message)
      return;
    std::fprintf(stderr, "Cannot reset this node in software: %s\n", reset_problem_.c_str());
    return;
  }
  // The record gets half a timeout to reach the disk. A server without the device cannot blame the
  // hardware, which the kernel has fed when the earlier server died.
  const bool missed = device_ && unfed >= due - Duration(countdown_->timeout) / 2;
  if (!missed || countdown_->missed || !options_.software_reset->check(device)) return;
  countdown_->missed = true;
  record_reset(true);
}

// Writes the cause of an imminent reset to the reason file, or removes the file if the lease was
// renewed in time.
void WatchdogServer::record_reset(bool imminent) {
  std::string text;
  if (imminent) {
    const std::string reason =
        fmt::format("{}: fewer than half of the nodes responded for {}{}", format_time(wall_now()),
                    format_duration(Duration(request_.lease_ms)),
                    countdown_ && countdown_->missed ? kMissedReset : "");
    std::fprintf(stderr, "The watchdog will reset this node within %lld s: %s\n",
                 static_cast<long long>(device_->timeout().count()), reason.c_str());
    text = fmt::format("{} {}\n", text_of(request_.boot), reason);
  }
  std::thread([writer = reason_writer_, number = ++reason_writer_->newest,
               file = options_.reason_file, text] {
    const std::lock_guard<std::mutex> lock(writer->mutex);
    if (number != writer->newest) return;
    if (text.empty()) {
      unlink(file.c_str());
      return;
    }
    Status written = write_file(file, text, ::fsync);
    if (written) written = sync_directory_of(file);
    if (!written) std::fprintf(stderr, "%s\n", written.error().message.c_str());
  }).detach();
}

void WatchdogServer::send_status(int client, std::uint64_t number) const {
  WatchdogReply reply;
  reply.open = device_ != nullptr && !unstoppable_ && problem_.empty() ? 1 : 0;
  reply.number = number;
  reply.until_ms = deadline().time_since_epoch().count();
  reply.lease_ms = request_.lease_ms;
  reply.timeout_s = device_ ? device_->timeout().count() : 0;
  set_text(reply.identity, identity_);
  set_text(reply.unsafe, unsafe_);
  set_text(reply.problem, problem_);
  // A client that misses this packet receives the status when it reconnects.
  if (send(client, &reply, sizeof reply, MSG_NOSIGNAL | MSG_DONTWAIT) < 0) {
    std::perror("Cannot send the status to clusterd");
  }
}

void WatchdogServer::broadcast_status() {
  for (const auto& [fd, client] : clients_) send_status(fd, client.last_request);
}

}  // namespace clusterd::watchdog
