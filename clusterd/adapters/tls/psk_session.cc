#include "clusterd/adapters/tls/psk_session.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstring>

#include "clusterd/os/file.h"

namespace clusterd::tls {
namespace {

constexpr const char* kPriorities = "NORMAL:-VERS-ALL:+VERS-TLS1.3:-KX-ALL:+ECDHE-PSK";
constexpr unsigned kKeySize = 32;

Error tls_error(ssize_t code) {
  return {std::string("TLS has failed (") + gnutls_strerror(static_cast<int>(code)) + ")"};
}

// Sends small records at once, and detects a dead host within half a minute.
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

}  // namespace

Result<Descriptor> begin_connect(const sockaddr_storage& from, const sockaddr_storage& to) {
  Descriptor socket(::socket(to.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const int fd = socket.get();
  if (!socket || ::bind(fd, reinterpret_cast<const sockaddr*>(&from), sizeof from) != 0 ||
      (::connect(fd, reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0 &&
       errno != EINPROGRESS)) {
    return system_error("cannot connect", errno);
  }
  return socket;
}

Status connect_result(int fd) {
  int error = 0;
  socklen_t size = sizeof error;
  if (::getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0) error = errno;
  return error == 0 ? ok_status() : system_error("cannot connect", error);
}

struct PskSession::State {
  std::string purpose;
  std::vector<SharedKey> keys;
  std::size_t used = 0;  // the index of the key
  gnutls_psk_client_credentials_t client = nullptr;
  gnutls_psk_server_credentials_t server = nullptr;
  gnutls_session_t session = nullptr;

  // Writes kKeySize bytes. Like the next two functions, it returns an error code of GnuTLS, or 0.
  int derive_key(unsigned char* key) const {
    const std::string& secret = keys.at(used).secret;
    return gnutls_hmac_fast(GNUTLS_MAC_SHA256, secret.data(), secret.size(), purpose.data(),
                            purpose.size(), key);
  }

  int set_client_key() {
    unsigned char derived[kKeySize];
    const gnutls_datum_t key{derived, kKeySize};
    int code = derive_key(derived);
    if (code == 0) code = gnutls_psk_allocate_client_credentials(&client);
    if (code != 0) return code;
    code = gnutls_psk_set_client_credentials(client, keys.front().identity.c_str(), &key,
                                             GNUTLS_PSK_KEY_RAW);
    return code != 0 ? code : gnutls_credentials_set(session, GNUTLS_CRD_PSK, client);
  }

  int set_server_keys() {
    if (const int code = gnutls_psk_allocate_server_credentials(&server); code != 0) return code;
    gnutls_session_set_ptr(session, this);
    gnutls_psk_set_server_credentials_function(
        server, [](gnutls_session_t own, const char* identity, gnutls_datum_t* key) {
          State& state = *static_cast<State*>(gnutls_session_get_ptr(own));
          const auto named = std::ranges::find(state.keys, identity, &SharedKey::identity);
          if (named == state.keys.end()) return -1;
          state.used = static_cast<std::size_t>(named - state.keys.begin());
          unsigned char derived[kKeySize];
          if (state.derive_key(derived) != 0) return -1;
          *key = {static_cast<unsigned char*>(gnutls_malloc(kKeySize)), kKeySize};
          if (key->data == nullptr) return -1;
          std::memcpy(key->data, derived, kKeySize);
          return 0;
        });
    return gnutls_credentials_set(session, GNUTLS_CRD_PSK, server);
  }
};

PskSession::PskSession() : state_(std::make_unique<State>()) {}

PskSession::~PskSession() {
  if (state_->session != nullptr) gnutls_deinit(state_->session);
  if (state_->client != nullptr) gnutls_psk_free_client_credentials(state_->client);
  if (state_->server != nullptr) gnutls_psk_free_server_credentials(state_->server);
}

Result<std::unique_ptr<PskSession>> PskSession::start(int fd, Side side, std::string_view purpose,
                                                      std::vector<SharedKey> keys) {
  const auto is_missing = [](const SharedKey& key) { return key.secret.empty(); };
  if (keys.empty() || std::ranges::any_of(keys, is_missing)) return Error{"Corosync has no key"};
  if (Status tuned = tune_socket(fd); !tuned) return tuned.error();
  std::unique_ptr<PskSession> made(new PskSession);
  State& state = *made->state_;
  state.purpose = purpose;
  state.keys = std::move(keys);
  constexpr unsigned kFlags = GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL | GNUTLS_NO_TICKETS;
  const bool is_server = side == Side::server;
  const unsigned role = is_server ? GNUTLS_SERVER : GNUTLS_CLIENT;
  int code = gnutls_init(&state.session, role | kFlags);
  if (code == 0) code = gnutls_priority_set_direct(state.session, kPriorities, nullptr);
  if (code == 0) code = is_server ? state.set_server_keys() : state.set_client_key();
  if (code != 0) return tls_error(code);
  gnutls_transport_set_int(state.session, fd);
  return made;
}

Result<short> PskSession::handshake() {
  const int code = gnutls_handshake(state_->session);
  if (code == GNUTLS_E_AGAIN) {
    return static_cast<short>(gnutls_record_get_direction(state_->session) == 0 ? POLLIN : POLLOUT);
  }
  if (code != 0) return tls_error(code).in("the nodes may have different Corosync keys");
  if (gnutls_auth_get_type(state_->session) != GNUTLS_CRD_PSK) return Error{"the peer used no key"};
  return short{0};
}

const std::string& PskSession::identity() const {
  return state_->keys.at(state_->used).identity;
}

Result<std::string> PskSession::read() {
  char record[kRecord];
  const ssize_t got = gnutls_record_recv(state_->session, record, sizeof record);
  if (got == GNUTLS_E_AGAIN) return std::string();
  if (got <= 0) return tls_error(got == 0 ? GNUTLS_E_SESSION_EOF : got);
  return std::string(record, static_cast<std::size_t>(got));
}

Status PskSession::write(std::string& bytes) {
  const ssize_t sent = gnutls_record_send(state_->session, bytes.data(), bytes.size());
  if (sent < 0) return sent == GNUTLS_E_AGAIN ? ok_status() : tls_error(sent);
  bytes.erase(0, static_cast<std::size_t>(sent));
  return ok_status();
}

}  // namespace clusterd::tls
