#include "fencing/storage/heartbeat_client.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "fencing/storage/ceph_login.h"
#include "fencing/storage/slots.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::storage {
namespace {

// Adds what `request` leaves unchanged in a running renewer. A file that is unreadable adds
// nothing.
HeartbeatRequest with_earlier_renewer(HeartbeatRequest request, const std::string& socket) {
  const auto saved = read_saved_request(socket);
  if (!saved || !saved.value() || !saved.value()->renewer) return request;
  const ConfigureRenewer& earlier = *saved.value()->renewer;
  if (!request.renewer) {
    request.renewer = earlier;
  } else if (request.renewer->lease == Duration(0) && request.renewer->self == earlier.self) {
    request.renewer->lease = earlier.lease;
  }
  return request;
}

}  // namespace

HeartbeatClient::HeartbeatClient(Loop& loop, Sink<HeartbeatEvent>& events,
                                 HeartbeatClientOptions options)
    : loop_(loop),
      events_(events),
      options_(std::move(options)),
      connection_(loop, options_.socket,
                  {[this] { reached(); }, [this](std::string_view packet) { receive(packet); },
                   [this](const std::string& why) { unreachable(why); }}) {}

HeartbeatClient::~HeartbeatClient() {
  if (timer_ != Loop::kNoTimer) loop_.cancel_timer(timer_);
}

void HeartbeatClient::configure(const ConfigureHeartbeat& request) {
  const Instant now = watchdog::boottime();
  HeartbeatRequest packet{kHeartbeatVersion, request.cluster, request.self, 0, {},
                          options_.port,     renewer_};
  logins_.configure(request);
  std::erase_if(storages_, [&](const auto& known) {
    const auto wanted = request.storages.find(known.first);
    return wanted == request.storages.end() || wanted->second.path != known.second.path;
  });
  for (const auto& [name, wanted] : request.storages) {
    packet.paths[name] = wanted.path;
    for (const auto& [other, host] : wanted.others) {
      // A node with a higher id has no slot, and reports that itself.
      if (other.value <= kHighestSlot) packet.highest = std::max(packet.highest, other.value);
    }
    const auto storage =
        storages_.try_emplace(name, Storage{wanted.path, HeartbeatTracker(now), std::nullopt})
            .first;
    storage->second.tracker.watch(wanted.others, now);
  }
  if (request_ != packet) {
    request_ = std::move(packet);
    if (connected_) {
      send();
    } else {
      // Connect even without storage, to stop the heartbeats that an earlier daemon configured.
      connected_ = true;
      connection_.connect();
    }
  }
  if (timer_ == Loop::kNoTimer && !storages_.empty()) advance_clock();
}

// Without an earlier configure(), the request is sent with the first one.
void HeartbeatClient::configure_renewer(const ConfigureRenewer& request) {
  renewer_ = request;
  if (request_) request_->renewer = request;
  send();
  report_missing_renewer();
  if (timer_ == Loop::kNoTimer) advance_clock();
}

// A process that starts later acknowledges nothing until it has the current request.
void HeartbeatClient::report_missing_renewer() {
  if (renewer_ && missing_since_)
    post_report({.serial = renewer_->serial, .started = *missing_since_});
}

// A renewer that hangs confirms no refusal, and would block every confirmation by a watchdog.
void HeartbeatClient::supervise_renewer() {
  constexpr int kMaxSilentTicks = 5;
  silent_ticks_ = connection_.is_unserved() ? 0 : silent_ticks_ + 1;
  // A killed process keeps its connection while one of its threads is blocked on the storage, and
  // its successor can be reached only through a new one.
  if (silent_ticks_ == kMaxSilentTicks) connection_.drop("it does not respond");
  if (silent_ticks_ < 2 * kMaxSilentTicks) return;
  silent_ticks_ = 0;
  // Without its socket, the process accepts no ping and counts as missing. It exits if it resumes.
  const bool removed = unlink(options_.socket.c_str()) == 0;
  connection_.drop(removed ? std::string("it does not respond") : std::strerror(errno));
}

void HeartbeatClient::post_report(const RenewerReported& report) {
  if (std::exchange(reported_, report) != report) events_.post(report);
}

// The request is saved first, so that no later renewer can undo a refusal that this one confirms.
void HeartbeatClient::send() {
  if (!request_ || missing_since_) return;
  const std::string path = saved_request_path(options_.socket);
  const std::string saved = to_bytes(with_earlier_renewer(*request_, options_.socket));
  // Without the file, a restarted renewer merely waits for a daemon.
  if (!publish_file(path, path + ".new", saved) && unlink(path.c_str()) != 0 && errno != ENOENT) {
    return connection_.drop(system_error(path, errno).message);
  }
  connection_.send(to_bytes(*request_));
}

void HeartbeatClient::reached() {
  unserved_since_.reset();
  missing_since_.reset();
  for (auto& [name, storage] : storages_) storage.tracker.restart(watchdog::boottime());
  send();
}

void HeartbeatClient::unreachable(const std::string& why) {
  for (auto& [name, storage] : storages_) {
    storage.tracker.fail(PollFailure::unusable, "clusterd-heartbeat cannot be reached: " + why);
  }
  if (!connection_.is_unserved()) return;
  if (!missing_since_) {
    // A process listens before it reads the saved request. If the file was already gone when this
    // attempt to connect failed, no process can therefore have that request. Otherwise the next
    // attempt decides. An ordinary restart takes less time than this, and keeps the file.
    constexpr Duration kRestartTime{3000};
    const Instant now = watchdog::boottime();
    if (!unserved_since_) unserved_since_ = now;
    const std::string path = saved_request_path(options_.socket);
    if (access(path.c_str(), F_OK) == 0 || errno != ENOENT) {
      if (now >= *unserved_since_ + kRestartTime) unlink(path.c_str());
      return;
    }
    missing_since_ = now;
  }
  report_missing_renewer();
}

void HeartbeatClient::receive(std::string_view packet) {
  const auto reply = from_packet<HeartbeatReply>(packet);
  if (!reply) return connection_.drop("it uses another protocol version");
  silent_ticks_ = 0;
  if (const auto* report = std::get_if<RenewerReported>(&reply->body)) return post_report(*report);
  receive_result(std::get<HeartbeatResult>(reply->body));
}

void HeartbeatClient::receive_result(const HeartbeatResult& result) {
  const auto storage = storages_.find(result.storage);
  // Ignore a late result for storage that was removed or has a new path.
  if (storage == storages_.end() || storage->second.path != result.path) return;
  if (result.failure) {
    const bool lacks_login = is_ceph_object(result.path) && !logins_.problem().empty();
    storage->second.tracker.fail(*result.failure, lacks_login ? logins_.problem() : result.problem);
    return;
  }
  if (options_.on_poll) {
    options_.on_poll(result.storage, static_cast<double>(result.duration) / 1e6);
  }
  storage->second.tracker.record_poll(result.heartbeats, result.begun, watchdog::boottime());
  post_if_changed(storage->first, storage->second);
}

// Storage that hangs produces no packet, so only a timer can detect it.
void HeartbeatClient::advance_clock() {
  timer_ = Loop::kNoTimer;
  for (auto& [name, storage] : storages_) post_if_changed(name, storage);
  logins_.refresh(watchdog::boottime(), std::ranges::any_of(storages_, [](const auto& one) {
                    const auto& posted = one.second.posted;
                    return is_ceph_object(one.second.path) && posted && !posted->problem.empty();
                  }));
  if (renewer_) supervise_renewer();
  if (storages_.empty() && !renewer_) return;
  timer_ = loop_.add_timer(kHeartbeatInterval, [this] { advance_clock(); });
}

void HeartbeatClient::post_if_changed(const std::string& name, Storage& storage) {
  std::optional<StorageObserved> observed = storage.tracker.observation(watchdog::boottime());
  if (!observed) return;
  observed->storage = name;
  if (storage.posted == observed) return;
  storage.posted = observed;
  events_.post(std::move(*observed));
}

}  // namespace clusterd::storage
