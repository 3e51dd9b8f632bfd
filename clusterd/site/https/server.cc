#include "clusterd/site/https/server.h"

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>
#include <microhttpd.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <ctime>
#include <list>
#include <mutex>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/site/pairing/certificates.h"
#include "clusterd/site/pairing/tls_objects.h"

namespace clusterd::site {
namespace {

constexpr std::size_t kConnectionBuffer = 128 * 1024;  // also limits the headers of a request
// A smaller body is always accepted, so that deltas cannot crowd out the ownership protocol.
constexpr std::size_t kSmallBody = 64 * 1024;
constexpr int kAlertLingerMs = 2000;
constexpr const char* kOnlyTls13 = "NORMAL:-VERS-ALL:+VERS-TLS1.3";

unsigned whole_seconds(Duration duration) {
  return static_cast<unsigned>(std::chrono::ceil<std::chrono::seconds>(duration).count());
}

// An IPv6 host can choose any address of its /64, so that prefix is one source.
std::string source_address(MHD_Connection* connection) {
  const sockaddr* address =
      MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
  if (address->sa_family == AF_INET6) {
    const in6_addr& ipv6 = reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr;
    return {reinterpret_cast<const char*>(&ipv6), IN6_IS_ADDR_V4MAPPED(&ipv6) ? sizeof ipv6 : 8};
  }
  const in_addr& ipv4 = reinterpret_cast<const sockaddr_in*>(address)->sin_addr;
  return {reinterpret_cast<const char*>(&ipv4), sizeof ipv4};
}

}  // namespace

// The static functions are called from C, on the threads of libmicrohttpd.
struct Server::State {
  struct Peer {
    std::string site;
    std::string certificate_name;  // of that site
    ClusterTime expires;
    TlsObject<gnutls_certificate_credentials_t> credentials;
    std::size_t buffered = 0;  // guarded by `mutex`
  };
  // The request in progress.
  struct Exchange {
    const Route* route = nullptr;
    std::size_t reserved = 0;  // its part of Peer::buffered
    bool discarded = false;
    std::string body{};  // of the request, and then of the response
  };
  struct Connection {
    State* server = nullptr;
    int fd = -1;
    std::string source{};
    Peer* peer = nullptr;  // the pairing that the client has named
    Exchange exchange{};
    // These are guarded by `mutex`.
    bool authenticated = false;
    bool evicted = false;
    std::uint64_t last_use = 0;
  };

  ServerOptions options;
  std::map<std::string, Peer, std::less<>> peers;  // by the name in this site's certificate
  MHD_Daemon* daemon = nullptr;
  std::mutex mutex;
  std::list<Connection> connections;
  std::uint64_t uses = 0;

  // libmicrohttpd has no call to close a connection, but does so when the socket is shut down.
  static void evict_oldest(const std::vector<Connection*>& candidates) {
    Connection& oldest = **std::min_element(
        candidates.begin(), candidates.end(),
        [](const Connection* a, const Connection* b) { return a->last_use < b->last_use; });
    oldest.evicted = true;
    ::shutdown(oldest.fd, SHUT_RDWR);
  }

  void limit_unauthenticated() {
    std::map<std::string_view, std::vector<Connection*>> by_source;
    std::size_t total = 0;
    for (Connection& connection : connections) {
      if (connection.authenticated || connection.evicted) continue;
      by_source[connection.source].push_back(&connection);
      ++total;
    }
    if (total <= options.max_unauthenticated) return;
    const auto fewer = [](const auto& a, const auto& b) {
      return a.second.size() < b.second.size();
    };
    evict_oldest(std::max_element(by_source.begin(), by_source.end(), fewer)->second);
  }

  void note_request(Connection& connection) {
    const std::lock_guard lock(mutex);
    connection.last_use = ++uses;
    if (std::exchange(connection.authenticated, true)) return;
    std::vector<Connection*> of_peer;
    for (Connection& other : connections) {
      if (other.authenticated && !other.evicted && other.peer == connection.peer) {
        of_peer.push_back(&other);
      }
    }
    if (of_peer.size() > options.max_connections) evict_oldest(of_peer);
  }

  // Replaces the connection's reservation. Returns false if the peer has no room for `size`.
  bool reserve(Connection& connection, std::size_t size) {
    const std::lock_guard lock(mutex);
    std::size_t& buffered = connection.peer->buffered;
    buffered -= std::exchange(connection.exchange.reserved, 0);
    if (size <= kSmallBody) return true;
    if (buffered + size > options.max_buffered) return false;
    buffered += size;
    connection.exchange.reserved = size;
    return true;
  }

  // libmicrohttpd occupies the session's user pointer, but not that of the session database.
  static Connection& connection_of(gnutls_session_t session) {
    return *static_cast<Connection*>(gnutls_db_get_ptr(session));
  }
  static Connection& connection_of(MHD_Connection* connection) {
    const auto* info = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    return *static_cast<Connection*>(info->socket_context);
  }

  // The alert lets the client distinguish a wrong certificate from a broken link.
  static int refuse_handshake(gnutls_session_t session, gnutls_alert_description_t alert) {
    gnutls_alert_send(session, GNUTLS_AL_FATAL, alert);
    // Closing a socket with unread data resets the connection, and the client could lose the alert.
    pollfd closed{connection_of(session).fd, POLLRDHUP, 0};
    ::poll(&closed, 1, kAlertLingerMs);
    return GNUTLS_E_CERTIFICATE_ERROR;
  }

  // Selects one pairing, so that the authority of one peer cannot vouch for another peer.
  static int on_client_hello(gnutls_session_t session) noexcept {
    Connection& connection = connection_of(session);
    std::array<char, 256> name{};
    std::size_t size = name.size();
    unsigned type = 0;
    if (gnutls_server_name_get(session, name.data(), &size, &type, 0) < 0) size = 0;
    const auto peer = connection.server->peers.find(std::string_view(name.data(), size));
    if (peer == connection.server->peers.end()) {
      return refuse_handshake(session, GNUTLS_A_UNRECOGNIZED_NAME);
    }
    connection.peer = &peer->second;
    return gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, peer->second.credentials.get());
  }

  static bool has_peer_certificate(gnutls_session_t session, const Peer& peer) {
    unsigned problems = 0;
    const char* name = peer.certificate_name.c_str();
    return gnutls_certificate_verify_peers3(session, name, &problems) == 0 && problems == 0;
  }

  static int on_client_certificate(gnutls_session_t session) noexcept {
    const Peer* peer = connection_of(session).peer;
    if (peer != nullptr && has_peer_certificate(session, *peer)) return 0;
    return refuse_handshake(session, GNUTLS_A_BAD_CERTIFICATE);
  }

  // libmicrohttpd requires default credentials, which on_client_hello() always replaces.
  static int no_certificate(gnutls_session_t, const gnutls_datum_t*, int,
                            const gnutls_pk_algorithm_t*, int, gnutls_pcert_st**, unsigned*,
                            gnutls_privkey_t*) noexcept {
    return -1;
  }

  static gnutls_session_t session_of(MHD_Connection* connection) {
    return static_cast<gnutls_session_t>(
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION)->tls_session);
  }

  static void on_connection(void* self, MHD_Connection* raw, void** context,
                            MHD_ConnectionNotificationCode code) noexcept {
    auto& server = *static_cast<State*>(self);
    const std::lock_guard lock(server.mutex);
    if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
      server.connections.remove_if([&](const Connection& one) { return &one == *context; });
      return;
    }
    const int fd = MHD_get_connection_info(raw, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    Connection& connection = server.connections.emplace_back(
        Connection{.server = &server, .fd = fd, .source = source_address(raw)});
    connection.last_use = ++server.uses;
    *context = &connection;
    gnutls_session_t session = session_of(raw);
    gnutls_db_set_ptr(session, &connection);
    gnutls_handshake_set_post_client_hello_function(session, on_client_hello);
    gnutls_certificate_server_set_request(session, GNUTLS_CERT_REQUIRE);
    gnutls_session_set_verify_function(session, on_client_certificate);
    server.limit_unauthenticated();
  }

  static void on_completed(void* self, MHD_Connection* raw, void**,
                           MHD_RequestTerminationCode) noexcept {
    Connection& connection = connection_of(raw);
    if (connection.peer != nullptr) static_cast<State*>(self)->reserve(connection, 0);
    const Exchange ended = std::exchange(connection.exchange, {});  // frees the body
  }

  static MHD_Result respond(MHD_Connection* raw, unsigned status, std::string text) {
    std::string& body = connection_of(raw).exchange.body;
    body.swap(text);
    MHD_Response* response =
        MHD_create_response_from_buffer(body.size(), body.data(), MHD_RESPMEM_PERSISTENT);
    if (response == nullptr) return MHD_NO;
    const MHD_Result queued = MHD_queue_response(raw, status, response);
    MHD_destroy_response(response);
    return queued;
  }

  MHD_Result begin_request(MHD_Connection* raw, const char* path, std::string_view method) {
    Connection& connection = connection_of(raw);
    // The handshake has verified the certificate. This repeats that, in case another version of
    // either library calls the hooks differently.
    if (connection.peer == nullptr) return MHD_NO;
    if (connection.authenticated ? std::time(nullptr) > connection.peer->expires.ms / 1000
                                 : !has_peer_certificate(session_of(raw), *connection.peer)) {
      return MHD_NO;
    }
    note_request(connection);
    MHD_set_connection_option(raw, MHD_CONNECTION_OPTION_TIMEOUT,
                              whole_seconds(options.idle_timeout));
    const auto route = options.routes.find(path);
    if (route == options.routes.end()) return respond(raw, 404, "unknown path");
    if (method != "POST") return respond(raw, 405, "only POST is allowed");
    const char* header = MHD_lookup_connection_value(raw, MHD_HEADER_KIND, "Content-Length");
    const std::string_view text = header == nullptr ? "" : header;
    std::size_t length = 0;
    const auto parsed = std::from_chars(text.data(), text.data() + text.size(), length);
    if (parsed.ec != std::errc{} || parsed.ptr != text.data() + text.size() ||
        MHD_lookup_connection_value(raw, MHD_HEADER_KIND, "Transfer-Encoding") != nullptr) {
      return respond(raw, 411, "the request needs a Content-Length");
    }
    if (length > route->second.max_body) return respond(raw, 413, "the request is too large");
    connection.exchange.route = &route->second;
    connection.exchange.discarded = !reserve(connection, length);
    if (!connection.exchange.discarded) connection.exchange.body.reserve(length);
    return MHD_YES;
  }

  MHD_Result end_request(MHD_Connection* raw) {
    constexpr const char* kBusy = "too many requests are in progress";
    Connection& connection = connection_of(raw);
    const Exchange& exchange = connection.exchange;
    if (exchange.discarded) return respond(raw, 503, kBusy);
    auto answer = exchange.route->handle(connection.peer->site, exchange.body);
    if (!answer) return respond(raw, 503, answer.error().message);
    if (!reserve(connection, answer.value().size())) return respond(raw, 503, kBusy);
    return respond(raw, 200, std::move(answer).value());
  }

  // The first call has the headers, further ones have parts of the body, and the last has nothing.
  static MHD_Result on_request(void* self, MHD_Connection* raw, const char* path,
                               const char* method, const char*, const char* part, std::size_t* size,
                               void** seen) noexcept {
    auto& server = *static_cast<State*>(self);
    if (std::exchange(*seen, self) == nullptr) return server.begin_request(raw, path, method);
    Exchange& exchange = connection_of(raw).exchange;
    if (exchange.route == nullptr) return MHD_NO;
    if (*size == 0) return server.end_request(raw);
    if (exchange.body.size() + *size > exchange.route->max_body) return MHD_NO;
    if (!exchange.discarded) exchange.body.append(part, *size);
    *size = 0;
    return MHD_YES;
  }
};

Server::Server() : state_(std::make_unique<State>()) {}

Result<std::unique_ptr<Server>> Server::open(Descriptor socket, ServerOptions options) {
  std::unique_ptr<Server> server(new Server());
  State& state = *server->state_;
  for (const auto& [site, credentials] : options.peers) {
    auto loaded = load_credentials(credentials);
    if (!loaded) return loaded.error().in("cannot load the credentials for " + site);
    state.peers.emplace(certificate_name(credentials.pairing, options.site),
                        State::Peer{site, certificate_name(credentials.pairing, site),
                                    credentials.own.expires, std::move(loaded).value()});
  }
  // An evicted connection counts until its thread has ended.
  const auto limit = static_cast<unsigned>(
      2 * (options.max_unauthenticated + options.peers.size() * options.max_connections));
  state.options = std::move(options);
  state.daemon = MHD_start_daemon(
      MHD_USE_TLS | MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC, 0,
      nullptr, nullptr, State::on_request, &state, MHD_OPTION_LISTEN_SOCKET, socket.get(),
      MHD_OPTION_CONNECTION_LIMIT, limit, MHD_OPTION_CONNECTION_MEMORY_LIMIT, kConnectionBuffer,
      MHD_OPTION_CONNECTION_TIMEOUT, whole_seconds(state.options.handshake_timeout),
      MHD_OPTION_STRICT_FOR_CLIENT, 1, MHD_OPTION_NOTIFY_CONNECTION, State::on_connection, &state,
      MHD_OPTION_NOTIFY_COMPLETED, State::on_completed, &state, MHD_OPTION_HTTPS_CERT_CALLBACK,
      State::no_certificate, MHD_OPTION_HTTPS_PRIORITIES, kOnlyTls13, MHD_OPTION_END);
  if (state.daemon == nullptr) return Error{"cannot start libmicrohttpd"};
  socket.release();  // libmicrohttpd closes it
  return server;
}

Server::~Server() {
  if (state_->daemon != nullptr) MHD_stop_daemon(state_->daemon);
}

}  // namespace clusterd::site
