#include "clusterd/adapters/console/peer.h"

#include <algorithm>
#include <mutex>

#include "clusterd/adapters/tls/psk_session.h"
#include "clusterd/base/serialize.h"

namespace clusterd::console {
namespace {

constexpr Duration kConnectTimeout{2000};
constexpr Duration kRequestTimeout{5000};     // includes the handshake
constexpr Duration kResponseTimeout{12'000};  // also includes the calls to libvirt
constexpr const char* kPurpose = "clusterd console 1";
using Side = tls::PskSession::Side;

// Limits all consoles of this node to 100 Mbit/s together, because Corosync uses the same link.
// Each thread reserves one chunk at a time, so it sleeps for less than half a second.
void pace(ssize_t bytes) {
  if (bytes == 0) return;
  constexpr std::chrono::nanoseconds kPerByte{80};
  static std::mutex mutex;
  static std::chrono::steady_clock::time_point free_at;
  std::unique_lock lock(mutex);
  const auto turn = std::max(free_at, std::chrono::steady_clock::now());
  free_at = turn + bytes * kPerByte;
  lock.unlock();
  std::this_thread::sleep_until(turn);
}

class PeerChannel final : public Channel {
 public:
  using Channel::Channel;

  Status authenticate(Side side, const std::string& secret, const Waiter& waiter) {
    auto started = tls::PskSession::start(fd(), side, kPurpose, {{kPurpose, secret}});
    if (!started) return started.error();
    session_ = std::move(started).value();
    while (true) {
      const Result<short> event = session_->handshake();
      if (!event) return event.error();
      if (event.value() == 0) return ok_status();
      if (Status ready = waiter.wait({{fd(), event.value(), 0}}); !ready) return ready;
    }
  }

  Result<std::string> read() override {
    auto record = session_->read();
    if (record) pace(std::ssize(record.value()));
    return record;
  }

  Status write(std::string& bytes) override {
    const ssize_t before = std::ssize(bytes);
    Status sent = session_->write(bytes);
    pace(before - std::ssize(bytes));
    return sent;
  }

  Status send(std::string record, const Waiter& waiter) {
    while (!record.empty()) {
      if (Status ready = waiter.wait({{fd(), POLLOUT, 0}}); !ready) return ready;
      if (Status sent = write(record); !sent) return sent;
    }
    return ok_status();
  }

  template <class Message>
  Result<Message> receive(const Waiter& waiter) {
    while (true) {
      if (Status ready = waiter.wait({{fd(), POLLIN, 0}}); !ready) return ready.error();
      const auto record = read();
      if (!record) return record.error();
      if (record.value().empty()) continue;
      if (auto message = from_bytes<Message>(record.value())) return *message;
      return Error{"cannot decode the message of the other daemon"};
    }
  }

 private:
  std::unique_ptr<tls::PskSession> session_;
};

}  // namespace

Result<Descriptor> connect_to_peer(const sockaddr_storage& from, const sockaddr_storage& to,
                                   const Wakeup& cancel) {
  auto socket = tls::begin_connect(from, to);
  if (!socket) return socket;
  const int fd = socket.value().get();
  const Status ready = Waiter(cancel, kConnectTimeout).wait({{fd, POLLOUT, 0}});
  if (!ready) return ready.error().in("cannot connect");
  if (Status connected = tls::connect_result(fd); !connected) return connected.error();
  return socket;
}

Result<Opened> request_screen(Descriptor socket, const std::string& secret,
                              const ScreenRequest& request, const Wakeup& cancel) {
  const Waiter waiter(cancel, kResponseTimeout);
  auto peer = std::make_unique<PeerChannel>(std::move(socket));
  Status sent = peer->authenticate(Side::client, secret, waiter);
  if (sent) sent = peer->send(to_bytes(PeerRequest(request)), waiter);
  if (!sent) return sent.error();
  const auto rejection = peer->receive<std::optional<Notice>>(waiter);
  if (!rejection) return rejection.error();
  return rejection.value() ? Opened(*rejection.value()) : Opened(std::move(peer));
}

Result<LoadCurves> request_load(Descriptor socket, const std::string& secret,
                                const LoadQuery& query, const Wakeup& cancel) {
  const Waiter waiter(cancel, kRequestTimeout);
  PeerChannel peer(std::move(socket));
  Status sent = peer.authenticate(Side::client, secret, waiter);
  if (sent) sent = peer.send(to_bytes(PeerRequest(query)), waiter);
  if (!sent) return sent.error();
  return peer.receive<LoadCurves>(waiter);
}

Status serve_peer(Descriptor socket, const std::string& secret, const OpenScreen& open,
                  const ReadLoad& read_load, const Wakeup& cancel) {
  const Waiter waiter(cancel, kRequestTimeout);
  PeerChannel peer(std::move(socket));
  if (Status known = peer.authenticate(Side::server, secret, waiter); !known) return known;
  const auto request = peer.receive<PeerRequest>(waiter);
  if (!request) return request.error();
  if (const auto* query = std::get_if<LoadQuery>(&request.value())) {
    static_assert(kLoadMetrics * (kGraphSteps + 1) * 9 < Channel::kChunk, "must fit in one record");
    return peer.send(to_bytes(read_load(*query)), waiter);
  }
  const Opened screen = open(std::get<ScreenRequest>(request.value()), cancel);
  std::optional<Notice> rejection;
  if (const auto* cause = std::get_if<Notice>(&screen)) rejection = *cause;
  const Status sent = peer.send(to_bytes(rejection), Waiter(cancel, kRequestTimeout));
  if (sent && !rejection) relay(peer, *std::get<std::unique_ptr<Channel>>(screen), cancel);
  return sent;
}

}  // namespace clusterd::console
