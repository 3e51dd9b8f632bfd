#include "clusterd/adapters/console/peer.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <netinet/in.h>
#include <netinet/tcp.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <mutex>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::console {
namespace {

constexpr Duration kConnectTimeout{2000};
constexpr Duration kRequestTimeout{5000};     // includes the handshake
constexpr Duration kResponseTimeout{12'000};  // also includes the calls to libvirt
constexpr const char* kPurpose = "clusterd console 1";
constexpr const char* kPriorities = "NORMAL:-VERS-ALL:+VERS-TLS1.3:-KX-ALL:+ECDHE-PSK";


Error tls_error(ssize_t code) {
  return {std::string("TLS has failed (") + gnutls_strerror(static_cast<int>(code)) + ")"};
}

// Sends key presses at once, and detects a dead host within half a minute.
Status tune_socket(int fd) {
  constexpr int kOptions[][3] = {{IPPROTO_TCP, TCP_NODELAY, 1},
                                 {SOL_SOCKET, SO_KEEPALIVE, 1},
                                 {IPPROTO_TCP, TCP_KEEPIDLE, 10},
                                 {IPPROTO_TCP, TCP_KEEPINTVL, 5},
                                 {IPPROTO_TCP, TCP_USER_TIMEOUT, 30'000}};
  for (const auto& [level, name, value] : kOptions) {
    if (::setsockopt(fd, level, name, &value, sizeof value) != 0) {
      return system_error("setsockopt", errno);
    }
  }
  return ok_status();
}

// Limits all consoles of this node to 100 Mbit/s together, because Corosync uses the same link.
// Each thread reserves one chunk at a time, so it sleeps for less than half a second.
void pace(ssize_t bytes) {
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
  ~PeerChannel() override {
    if (session_ != nullptr) gnutls_deinit(session_);
    if (client_ != nullptr) gnutls_psk_free_client_credentials(client_);
    if (server_ != nullptr) gnutls_psk_free_server_credentials(server_);
  }

  // `side` is GNUTLS_CLIENT or GNUTLS_SERVER.
  Status authenticate(unsigned side, const std::string& secret, const Waiter& waiter) {
    if (secret.empty()) return Error{"Corosync has no key"};
    if (Status tuned = tune_socket(fd()); !tuned) return tuned;
    int code = gnutls_hmac_fast(GNUTLS_MAC_SHA256, secret.data(), secret.size(), kPurpose,
                                std::strlen(kPurpose), key_.data());
    constexpr unsigned kFlags = GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL | GNUTLS_NO_TICKETS;
    if (code == 0) code = gnutls_init(&session_, side | kFlags);
    if (code == 0) code = gnutls_priority_set_direct(session_, kPriorities, nullptr);
    if (code == 0) code = side == GNUTLS_SERVER ? set_server_key() : set_client_key();
    if (code != 0) return tls_error(code);
    gnutls_transport_set_int(session_, fd());
    while ((code = gnutls_handshake(session_)) == GNUTLS_E_AGAIN) {
      const short event = gnutls_record_get_direction(session_) == 0 ? POLLIN : POLLOUT;
      if (Status ready = waiter.wait({{fd(), event, 0}}); !ready) return ready;
    }
    if (code != 0) return tls_error(code).in("the nodes may have different Corosync keys");
    if (gnutls_auth_get_type(session_) != GNUTLS_CRD_PSK) return Error{"the peer used no key"};
    return ok_status();
  }

  // Returns one whole record, so GnuTLS keeps no data that poll() would miss.
  Result<std::string> read() override {
    std::string bytes(kChunk, '\0');
    const ssize_t got = gnutls_record_recv(session_, bytes.data(), bytes.size());
    if (got == GNUTLS_E_AGAIN) return std::string();
    if (got <= 0) return tls_error(got == 0 ? GNUTLS_E_SESSION_EOF : got);
    bytes.resize(static_cast<std::size_t>(got));
    pace(got);
    return bytes;
  }

  Status write(std::string& bytes) override {
    const ssize_t sent = gnutls_record_send(session_, bytes.data(), bytes.size());
    if (sent < 0) return sent == GNUTLS_E_AGAIN ? ok_status() : tls_error(sent);
    bytes.erase(0, static_cast<std::size_t>(sent));
    pace(sent);
    return ok_status();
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
  static constexpr unsigned kKeySize = 32;

  int set_client_key() {
    const gnutls_datum_t key{key_.data(), kKeySize};
    int code = gnutls_psk_allocate_client_credentials(&client_);
    if (code != 0) return code;
    code = gnutls_psk_set_client_credentials(client_, kPurpose, &key, GNUTLS_PSK_KEY_RAW);
    return code != 0 ? code : gnutls_credentials_set(session_, GNUTLS_CRD_PSK, client_);
  }

  int set_server_key() {
    if (const int code = gnutls_psk_allocate_server_credentials(&server_); code != 0) return code;
    gnutls_session_set_ptr(session_, key_.data());
    gnutls_psk_set_server_credentials_function(
        server_, [](gnutls_session_t session, const char*, gnutls_datum_t* key) {
          *key = {static_cast<unsigned char*>(gnutls_malloc(kKeySize)), kKeySize};
          if (key->data == nullptr) return -1;
          std::memcpy(key->data, gnutls_session_get_ptr(session), kKeySize);
          return 0;
        });
    return gnutls_credentials_set(session_, GNUTLS_CRD_PSK, server_);
  }

  std::array<unsigned char, kKeySize> key_{};
  gnutls_psk_client_credentials_t client_ = nullptr;
  gnutls_psk_server_credentials_t server_ = nullptr;
  gnutls_session_t session_ = nullptr;
};

}  // namespace

Result<Descriptor> connect_to_peer(const sockaddr_storage& from, const sockaddr_storage& to,
                                   const Wakeup& cancel) {
  Descriptor socket(::socket(to.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const int fd = socket.get();
  if (!socket || ::bind(fd, reinterpret_cast<const sockaddr*>(&from), sizeof from) != 0 ||
      (::connect(fd, reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0 &&
       errno != EINPROGRESS)) {
    return system_error("cannot connect", errno);
  }
  const Status ready = Waiter(cancel, kConnectTimeout).wait({{fd, POLLOUT, 0}});
  if (!ready) return ready.error().in("cannot connect");
  int error = 0;
  socklen_t size = sizeof error;
  if (::getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0) error = errno;
  if (error != 0) return system_error("cannot connect", error);
  return socket;
}

Result<Opened> request_screen(Descriptor socket, const std::string& secret,
                              const ScreenRequest& request, const Wakeup& cancel) {
  const Waiter waiter(cancel, kResponseTimeout);
  auto peer = std::make_unique<PeerChannel>(std::move(socket));
  Status sent = peer->authenticate(GNUTLS_CLIENT, secret, waiter);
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
  Status sent = peer.authenticate(GNUTLS_CLIENT, secret, waiter);
  if (sent) sent = peer.send(to_bytes(PeerRequest(query)), waiter);
  if (!sent) return sent.error();
  return peer.receive<LoadCurves>(waiter);
}

Status serve_peer(Descriptor socket, const std::string& secret, const OpenScreen& open,
                  const ReadLoad& read_load, const Wakeup& cancel) {
  const Waiter waiter(cancel, kRequestTimeout);
  PeerChannel peer(std::move(socket));
  if (Status known = peer.authenticate(GNUTLS_SERVER, secret, waiter); !known) return known;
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
