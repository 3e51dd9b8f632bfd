#include "clusterd/adapters/http/http_server.h"

#include <microhttpd.h>
#include <poll.h>
#include <pthread.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <exception>
#include <utility>
#include <vector>

#include "clusterd/adapters/http/request_line.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/web.h"
#include "clusterd/os/start_thread.h"

namespace clusterd::http {
namespace {

constexpr std::size_t kMaxHead = 16 * 1024;     // of a request; also libmicrohttpd's buffer
constexpr std::size_t kMaxBehind = 256 * 1024;  // bytes that a stream's client has not read
// After an update of the streams, wait this many times its duration. That limits updates to a fifth
// of a processor.
constexpr int kUpdatePauseFactor = 4;

// Each update makes all open pages ask the slow lane, so the updates also keep that below a tenth
// of a processor, as long as they are not further apart than this.
constexpr int kLanePauseFactor = 10;
constexpr Duration kLongestLanePause{2000};

constexpr const char* kBusy = "the server is busy: try again later";
constexpr const char* kInternalError = "internal error: see the log of clusterd";
constexpr const char* kHeartbeat = ":\n\n";  // a comment in the event stream format

// GnuTLS priority strings that select the protocol versions and keep the default ciphers.
constexpr const char* kTls12 = "NORMAL:-VERS-ALL:+VERS-TLS1.2";
constexpr const char* kTls13 = "NORMAL:-VERS-ALL:+VERS-TLS1.3";
constexpr const char* kTls12And13 = "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2";

// Forbids external resources, inline code, framing, and forms that are sent to other sites.
// noVNC draws the guest's cursor and JPEG rectangles from data: URLs.
constexpr const char* kContentPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

const char* header(MHD_Connection* of, const char* name) {
  return MHD_lookup_connection_value(of, MHD_HEADER_KIND, name);
}

std::string text_or_nothing(const char* text) {
  return text == nullptr ? "" : text;
}

// Returns true for a fetch by a page of another site. Following a link to this server is allowed.
bool is_foreign_fetch(MHD_Connection* connection, bool is_post) {
  const std::string site = text_or_nothing(header(connection, "Sec-Fetch-Site"));
  return (site == "cross-site" || site == "same-site") &&
         (is_post || text_or_nothing(header(connection, "Sec-Fetch-Mode")) != "navigate");
}

// Returns libmicrohttpd's TLS options, which point into `tls`.
std::vector<MHD_OptionItem> tls_options(const WebTls& tls) {
  std::vector<MHD_OptionItem> items;
  const auto add = [&](MHD_OPTION option, const char* value) {
    items.push_back({option, 0, const_cast<char*>(value)});
  };
  if (!tls.certificates.empty()) {
    add(MHD_OPTION_HTTPS_MEM_CERT, tls.certificates.c_str());
    add(MHD_OPTION_HTTPS_MEM_KEY, tls.key.c_str());
    if (!tls.client_ca.empty()) add(MHD_OPTION_HTTPS_MEM_TRUST, tls.client_ca.c_str());
    add(MHD_OPTION_HTTPS_PRIORITIES, tls.max_version == TlsVersion::tls12   ? kTls12
                                     : tls.min_version == TlsVersion::tls13 ? kTls13
                                                                            : kTls12And13);
  }
  add(MHD_OPTION_END, nullptr);
  return items;
}

}  // namespace

struct HttpServer::Body {
  HttpServer* server;
  std::shared_ptr<PreparedResponse> content;  // holds the text
  std::string_view text;
};

// These are called from C, so they must not throw.
struct HttpServer::Callbacks {
  static MHD_Result request(void* self, MHD_Connection* connection, const char* url,
                            const char* method, const char*, const char* data, size_t* size,
                            void** seen) noexcept {
    auto& server = *static_cast<HttpServer*>(self);
    Client& client = client_of(connection);
    // The first call has the headers, further ones the parts of a body, and the last one nothing.
    bool keep = true;
    if (std::exchange(*seen, &server) == nullptr) {
      keep = server.begin_request(connection, method, url);
    } else if (!client.post) {
      keep = server.respond(connection, url);
    } else if (*size > 0) {
      client.post->request.body.append(data, std::exchange(*size, 0));
      keep = client.post->request.body.size() <= client.post->handler->max_body;
    } else {
      keep = server.finish_post(connection, client);
    }
    return keep ? MHD_YES : MHD_NO;
  }

  static void connection(void* self, MHD_Connection* connection, void** context,
                         MHD_ConnectionNotificationCode code) {
    auto& server = *static_cast<HttpServer*>(self);
    if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
      server.clients_.remove_if([&](const Client& client) { return &client == *context; });
      return;
    }
    Client client;
    client.fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    client.since = Clock::now();
    *context = &server.clients_.emplace_back(std::move(client));
  }

  static void completed(void*, MHD_Connection* connection, void**, MHD_RequestTerminationCode) {
    Client& client = client_of(connection);
    client.responding = client.streaming = client.needs_password = false;
    client.post.reset();
    client.built.reset();
    client.proxy_user.reset();
    client.since = Clock::now();
  }

  static void upgraded(void*, MHD_Connection* connection, void*, const char* early, size_t size,
                       MHD_socket socket, MHD_UpgradeResponseHandle* upgrade) noexcept {
    Client& client = client_of(connection);
    client.streaming = true;
    client.upgrade = upgrade;
    WebSocket::Connection ends{socket, client.fd};
    if (const auto* info =
            MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION)) {
      ends.tls = static_cast<gnutls_session_int*>(info->tls_session);
    }
    client.web_socket = std::make_unique<WebSocket>(ends, std::string_view(early, size),
                                                    std::move(client.redeemed));
  }

  // Disables libmicrohttpd's decoding, which truncates a text at "%00". decode_url() rejects that.
  static size_t leave_escaped(void*, MHD_Connection*, char* text) { return std::strlen(text); }

  static ssize_t read_stream(void* self, uint64_t, char* into, size_t room) {
    auto& stream = *static_cast<Stream*>(self);
    const std::size_t size = std::min(room, stream.text.size() - stream.sent);
    std::memcpy(into, stream.text.data() + stream.sent, size);
    stream.sent += size;
    if (size == 0) {
      stream.server->clear_buffer(stream);
      stream.suspended = true;
      MHD_suspend_connection(stream.connection);
    }
    return static_cast<ssize_t>(size);
  }

  static void end_stream(void* self) {
    HttpServer& server = *static_cast<Stream*>(self)->server;
    server.clear_buffer(*static_cast<Stream*>(self));
    server.streams_.remove_if([&](const Stream& stream) { return &stream == self; });
    server.watched_ = !server.streams_.empty();
  }

  static void free_body(void* body) {
    const std::unique_ptr<Body> sent(static_cast<Body*>(body));
    sent->server->unsent_ -= sent->text.size();
  }

  static MHD_Result collect(void* into, MHD_ValueKind, const char* name, const char* value) {
    static_cast<std::vector<std::pair<std::string, std::string>>*>(into)->emplace_back(
        name, text_or_nothing(value));
    return MHD_YES;
  }

  static Client& client_of(MHD_Connection* connection) {
    const auto* info = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    return *static_cast<Client*>(info->socket_context);
  }
};

Result<std::unique_ptr<HttpServer>> HttpServer::open(Website& site, HttpServerOptions options) {
  std::unique_ptr<HttpServer> server(new HttpServer(site, std::move(options)));
  if (const Status started = server->start(); !started) return started.error();
  return server;
}

HttpServer::HttpServer(Website& site, HttpServerOptions options)
    : site_(site),
      options_(std::move(options)),
      check_(options_.access),
      cache_(options_.cache_lifetime) {}

Status HttpServer::start() {
  auto listening = listen_at(options_.listen);
  if (!listening) return listening.error();
  port_ = listening.value().port;
  unsigned how = MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME;
  if (options_.web_socket_path) how |= MHD_ALLOW_UPGRADE;
  if (!options_.access.tls.certificates.empty()) how |= MHD_USE_TLS;
  std::vector<MHD_OptionItem> tls = tls_options(options_.access.tls);
  daemon_ = MHD_start_daemon(
      how, 0, nullptr, nullptr, Callbacks::request, this, MHD_OPTION_LISTEN_SOCKET,
      listening.value().socket.get(), MHD_OPTION_CONNECTION_LIMIT,
      static_cast<unsigned>(options_.max_connections), MHD_OPTION_CONNECTION_MEMORY_LIMIT, kMaxHead,
      MHD_OPTION_CONNECTION_TIMEOUT,
      static_cast<unsigned>(options_.response_timeout.count() / 1000), MHD_OPTION_STRICT_FOR_CLIENT,
      1, MHD_OPTION_NOTIFY_CONNECTION, Callbacks::connection, this, MHD_OPTION_NOTIFY_COMPLETED,
      Callbacks::completed, this, MHD_OPTION_UNESCAPE_CALLBACK, Callbacks::leave_escaped, nullptr,
      MHD_OPTION_ARRAY, tls.data(), MHD_OPTION_END);
  if (daemon_ == nullptr || wakeup_.fd() < 0 || responses_->fd() < 0)
    return Error{"cannot start libmicrohttpd"};
  std::move(listening).value().socket.release();  // libmicrohttpd closes it
  if (options_.slow.kind_of) {
    lane_.emplace(options_.slow, [this] { return changes_.load(); });
    if (lane_->finished().fd() < 0) return Error{"cannot create an eventfd"};
  }
  thread_ = start_thread_without_signals([this] { run(); });
  return ok_status();
}

HttpServer::~HttpServer() {
  stopping_ = true;
  watched_ = true;
  changed();
  if (thread_.joinable()) thread_.join();
  lane_.reset();
  for (Stream& stream : streams_) {
    if (std::exchange(stream.suspended, false)) MHD_resume_connection(stream.connection);
  }
  for (Client& client : clients_) {
    if (client.web_socket) close_web_socket(client);
    if (client.post && client.post->suspended) MHD_resume_connection(client.post->suspended);
    if (client.awaits_lane != nullptr) MHD_resume_connection(client.awaits_lane);
  }
  if (daemon_ != nullptr) MHD_stop_daemon(daemon_);
}

void HttpServer::changed() {
  ++changes_;
  if (changed_.exchange(true) && !stopping_) return;
  if (watched_) wakeup_.wake();
}

void HttpServer::run() {
  ::setpriority(PRIO_PROCESS, 0, 0);  // affects only this thread; the daemon runs at Nice=-5
  while (!stopping_) {
    wait();
    wakeup_.clear();
    const auto now = Clock::now();
    resume_posts();
    resume_slow_requests();
    serve_web_sockets(now);
    update_streams(now);
    close_slow_clients(now);
    // At its connection limit libmicrohttpd stops listening. After a connection has ended it needs
    // one more MHD_run() to resume, and no event would trigger that call.
    std::size_t connections = 0;
    do {
      connections = clients_.size();
      MHD_run(daemon_);
    } while (clients_.size() < connections);
  }
}

// libmicrohttpd does not watch suspended streams. Without this poll, a disconnected client would
// occupy its slot until the next heartbeat.
void HttpServer::wait() {
  const int events = MHD_get_daemon_info(daemon_, MHD_DAEMON_INFO_EPOLL_FD)->listen_fd;
  std::vector<pollfd> inputs{{events, POLLIN, 0},
                             {wakeup_.fd(), POLLIN, 0},
                             {responses_->fd(), POLLIN, 0},
                             {lane_ ? lane_->finished().fd() : -1, POLLIN, 0}};
  const auto first_stream = std::ssize(inputs);
  for (const Stream& stream : streams_) inputs.push_back({stream.client->fd, POLLRDHUP, 0});
  for (const Client& client : clients_) {
    if (!client.web_socket) continue;
    for (const pollfd& event : client.web_socket->events()) inputs.push_back(event);
  }
  ::poll(inputs.data(), inputs.size(), poll_timeout());
  auto input = inputs.begin() + first_stream;
  for (Stream& stream : streams_) {
    if ((input++)->revents == 0) continue;
    disconnect(*stream.client);
    feed(stream, kHeartbeat);  // the write fails, which ends the stream
  }
}

// Returns the timeout in milliseconds, or -1 for none, so that an idle server does not wake up.
int HttpServer::poll_timeout() const {
  if (clients_.empty()) return -1;
  std::int64_t wait = options_.request_timeout.count() / 10;  // for close_slow_clients()
  MHD_UNSIGNED_LONG_LONG library_timeout = 0;
  if (MHD_get_timeout(daemon_, &library_timeout) == MHD_YES) {
    wait = std::min(wait, static_cast<std::int64_t>(library_timeout));
  }
  if (changed_ && !streams_.empty()) {
    wait = std::min(wait, std::chrono::ceil<Duration>(next_update_ - Clock::now()).count());
  }
  return static_cast<int>(std::max<std::int64_t>(wait, 0));
}

bool HttpServer::connections_are_scarce() const {
  return clients_.size() * 4 > options_.max_connections * 3;
}

// libmicrohttpd's idle timeout never expires for a client that sends a byte now and then.
void HttpServer::close_slow_clients(Clock::time_point now) {
  for (const Client& client : clients_) {
    const bool waits = client.awaits_lane != nullptr || (client.post && client.post->suspended);
    if (client.streaming || waits) continue;
    const Duration timeout =
        client.responding ? options_.response_timeout : options_.request_timeout;
    if (now - client.since > (connections_are_scarce() ? timeout / 10 : timeout))
      disconnect(client);
  }
}

// libmicrohttpd has no call to close a connection, but does so when it finds the socket shut down.
void HttpServer::disconnect(const Client& client) {
  ::shutdown(client.fd, SHUT_RDWR);
}

void HttpServer::update_streams(Clock::time_point now) {
  if (streams_.empty()) return;
  const bool update_due = changed_ && now >= next_update_;
  if (!update_due && now < next_heartbeat_) return;
  if (update_due) changed_ = false;
  // Streams with the same roles and at the same event share one update: its text, and its last
  // event.
  std::map<std::string, std::pair<std::string, std::uint64_t>> updates;
  for (Stream& stream : streams_) {
    if (!update_due) {
      feed(stream, kHeartbeat);
      continue;
    }
    const std::optional<Bindings> bindings = bindings_of(stream.login);
    if (!bindings) {
      disconnect(*stream.client);  // wait() finds the closed socket and ends the stream
      continue;
    }
    const auto [place, first] =
        updates.try_emplace(to_bytes(stream.seen, *bindings), "", stream.seen);
    auto& [text, seen] = place->second;
    try {
      if (first) text = site_.events_after(seen, *bindings) + "event: changed\ndata: {}\n\n";
    } catch (const std::exception& error) {
      options_.log(std::string("Cannot update the web event stream: ") + error.what());
    }
    stream.seen = seen;
    feed(stream, text);
  }
  const auto cost = Clock::now() - now;
  const Duration for_lane =
      std::min(kLanePauseFactor * std::exchange(lane_busy_, Duration(0)), kLongestLanePause);
  next_update_ = Clock::now() + std::max<Clock::duration>({options_.update_interval,
                                                           kUpdatePauseFactor * cost, for_lane});
  next_heartbeat_ = Clock::now() + options_.heartbeat;
}

void HttpServer::feed(Stream& stream, std::string_view text) {
  if (stream.text.size() - stream.sent > kMaxBehind) {
    options_.on_rejected("slow_client");
    disconnect(*stream.client);
  } else {
    stream.text += text;
    unsent_ += text.size();
  }
  if (std::exchange(stream.suspended, false)) MHD_resume_connection(stream.connection);
}

void HttpServer::clear_buffer(Stream& stream) {
  unsent_ -= stream.text.size();
  stream.text.clear();
  stream.sent = 0;
}

void HttpServer::serve_web_sockets(Clock::time_point now) {
  for (Client& client : clients_) {
    if (!client.web_socket) continue;
    if (now - client.since >= options_.heartbeat) {
      client.since = now;
      client.web_socket->ping();
    }
    // With TLS, libmicrohttpd does not pass on the end of the client's data.
    pollfd closed{client.fd, POLLRDHUP, 0};
    if (!client.web_socket->transfer() || ::poll(&closed, 1, 0) > 0) close_web_socket(client);
  }
}

void HttpServer::close_web_socket(Client& client) {
  client.web_socket.reset();
  client.streaming = client.responding = false;
  client.since = Clock::now();
  MHD_upgrade_action(client.upgrade, MHD_UPGRADE_ACTION_CLOSE);
}

bool HttpServer::is_host_allowed(MHD_Connection* connection) const {
  const char* host = header(connection, "Host");
  return options_.any_name || (host != nullptr && is_own_host(host, options_.names));
}

Access HttpServer::access_of(MHD_Connection* connection) {
  const bool host_allowed = is_host_allowed(connection);
  const std::optional<Post>& post = Callbacks::client_of(connection).post;
  if (!host_allowed || is_foreign_fetch(connection, post.has_value())) return Access::foreign_host;
  if (Callbacks::client_of(connection).proxy_user && (!post || post->handler->for_users)) {
    return Access::granted;
  }
  const std::string token = bearer_token(text_or_nothing(header(connection, "Authorization")));
  const PostHandler* handler = post ? post->handler : nullptr;
  if (!post && !token.empty() && !options_.access.users.empty()) {
    const auto found = std::ranges::find_if(options_.handlers, &PostHandler::for_users);
    if (found != options_.handlers.end()) handler = &*found;
  }
  if (handler == nullptr) return check_.of(connection);
  if (const Access access = check_.of_transport(connection); access != Access::granted) {
    return access;
  }
  if (token.empty() && !handler->for_users) return Access::wrong_token;
  // A password of basic authentication reads all VMs, so a limited user must not need one.
  if (token.empty()) return options_.needs_login() ? Access::granted : check_.of(connection);
  // A token is too long to guess, so a wrong one starts no pause.
  return handler->accepts_token(token) ? Access::granted : Access::wrong_token;
}

Access HttpServer::read_access_of(MHD_Connection* connection, Login& login) {
  login.token = bearer_token(text_or_nothing(header(connection, "Authorization")));
  login.session = text_or_nothing(header(connection, "Clusterd-Session"));
  login.proxy_user = Callbacks::client_of(connection).proxy_user;
  const bool has_passwords = !options_.access.users.empty();
  if (login.proxy_user || !options_.needs_login()) {
    const Access access = access_of(connection);
    login.has_password = has_passwords && login.token.empty() && !login.proxy_user;
    return access;
  }
  if (!is_host_allowed(connection) || is_foreign_fetch(connection, false)) {
    return Access::foreign_host;
  }
  if (!login.token.empty() || !login.session.empty()) {
    if (const Access access = check_.of_transport(connection); access != Access::granted) {
      return access;
    }
    if (options_.identify(login.token, login.session)) return Access::granted;
    if (!login.token.empty()) return Access::wrong_token;
  }
  const Access access = check_.of(connection);
  if (access != Access::granted) return access == Access::no_password ? Access::no_login : access;
  login.has_password = has_passwords;
  return has_passwords ? Access::granted : Access::no_login;
}

std::optional<Bindings> HttpServer::bindings_of(const Login& login) const {
  if (login.proxy_user) return login.proxy_user->bindings;
  if (!login.token.empty() || !login.session.empty()) {
    if (auto owner = options_.identify(login.token, login.session)) {
      return std::move(owner->bindings);
    }
  }
  const bool is_open = options_.access.users.empty() && !options_.needs_login();
  if (login.has_password || is_open) return Bindings();
  return std::nullopt;
}

bool HttpServer::begin_request(MHD_Connection* to, std::string_view method, const char* url) {
  std::vector<std::pair<std::string, std::string>> headers;
  MHD_get_connection_values(to, MHD_HEADER_KIND, Callbacks::collect, &headers);
  ProxyResult claim = check_proxy_headers(options_.proxy, headers);
  if (!std::holds_alternative<NoProxyHeaders>(claim)) {
    const auto* denial = std::get_if<ProxyDenial>(&claim);
    if (const Access access = check_.of_transport(to); access != Access::granted) {
      const ProxyDenial insecure{notice::proxy_connection_insecure()};
      options_.on_proxy_denial(address_of(to), denial != nullptr ? *denial : insecure);
      return deny_access(to, access);  // which does not reveal whether the secret is right
    }
    if (denial != nullptr) return deny_proxy(to, *denial);
    Callbacks::client_of(to).proxy_user = std::get<ProxyUser>(std::move(claim));
  }
  if (method == "POST") {
    const auto path = decode_url(url);
    for (const PostHandler& handler : options_.handlers) {
      if (path && handler.serves(*path)) return begin_post(to, handler, *path);
    }
    return reject(to, 405, "not_permitted",
                  "this path accepts no POST request, or web_actions or alert_token_file is not "
                  "set in clusterd.yaml");
  }
  const bool body = text_or_nothing(header(to, "Content-Length")) > "0" ||
                    header(to, "Transfer-Encoding") != nullptr;
  if ((method == "GET" || method == "HEAD") && !body) return true;
  return reject(to, 405, "not_permitted", "only GET and HEAD requests without a body are allowed");
}

// The body is read only after access has been granted. libmicrohttpd cannot respond in the
// middle of a body, so its size must be known in advance.
bool HttpServer::begin_post(MHD_Connection* to, const PostHandler& handler,
                            const std::string& path) {
  Callbacks::client_of(to).post =
      Post{&handler,
           {.path = path,
            .address = address_of(to),
            .token = bearer_token(text_or_nothing(header(to, "Authorization"))),
            .session = text_or_nothing(header(to, "Clusterd-Session")),
            .type = text_or_nothing(header(to, "Content-Type"))}};
  if (Client& client = Callbacks::client_of(to); client.proxy_user && handler.for_users) {
    client.post->request.proxy_user = client.proxy_user;
    client.post->request.token.clear();
  }
  if (const Access access = access_of(to); access != Access::granted) {
    return deny_access(to, access);
  }
  const std::string length = text_or_nothing(header(to, "Content-Length"));
  std::size_t size = 0;
  const auto parsed = std::from_chars(length.data(), length.data() + length.size(), size);
  if ((!length.empty() && parsed.ec != std::errc{}) || header(to, "Transfer-Encoding") != nullptr) {
    return reject(to, 411, "malformed", "a Content-Length header is required");
  }
  if (size <= handler.max_body) return true;
  return reject(to, 413, "malformed", "the body is too large");
}

// This is called when the body is complete, and again when the handler has responded.
bool HttpServer::finish_post(MHD_Connection* to, Client& client) {
  Post& post = *client.post;
  if (post.response) {
    const int status = post.response->status;
    if (status == 400 || status == 404) options_.on_rejected("malformed");
    if (status == 401 || status == 403) options_.on_rejected("not_permitted");
    return send(to, std::move(*post.response));
  }
  const auto waits = [&](const Client& other) {
    return other.post && other.post->suspended && other.post->handler == post.handler;
  };
  if (std::cmp_greater_equal(std::ranges::count_if(clients_, waits), post.handler->max_waiting)) {
    return reject(to, 503, "too_many_clients", kBusy);
  }
  post.request.try_password = [this, to](const std::function<bool()>& is_correct) {
    const Access access = check_.check_login(to, is_correct);
    if (access == Access::wrong_password) options_.on_rejected("wrong_password");
    return access != Access::later;
  };
  try {
    post.handler->handle(post.request, responder_for(post));
  } catch (const std::exception& error) {
    options_.log(std::string("Cannot handle a POST request: ") + error.what());
    return reject(to, 500, "failed", kInternalError);
  }
  post.suspended = to;
  MHD_suspend_connection(to);
  return true;
}

PostHandler::Respond HttpServer::responder_for(Post& post) const {
  return [responses = responses_, waiting = &post](HttpResponse response) {
    responses->post({waiting, std::move(response)});
  };
}

// finish_post() sends the response.
bool HttpServer::defer_get(MHD_Connection* to, const HttpRequest& request) {
  if (!options_.get_later) return false;
  std::optional<Post>& post = Callbacks::client_of(to).post;
  post = Post{};
  if (!options_.get_later(request, responder_for(*post))) {
    post.reset();
    return false;
  }
  post->suspended = to;
  MHD_suspend_connection(to);
  return true;
}

void HttpServer::resume_posts() {
  for (auto& [post, response] : responses_->take()) {
    post->response = std::move(response);
    Callbacks::client_of(post->suspended).since = Clock::now();
    MHD_resume_connection(std::exchange(post->suspended, nullptr));
  }
}

bool HttpServer::pass_to_lane(MHD_Connection* to, const std::string& kind,
                              const HttpRequest& request) {
  const auto waits = [](const Client& client) { return client.awaits_lane != nullptr; };
  if (std::cmp_greater_equal(std::ranges::count_if(clients_, waits),
                             options_.max_connections / 2)) {
    return reject(to, 503, "too_many_clients", kBusy);
  }
  lane_->submit(kind, request, to, accepts_gzip(text_or_nothing(header(to, "Accept-Encoding"))));
  Callbacks::client_of(to).awaits_lane = to;
  MHD_suspend_connection(to);
  return true;
}

// respond() is then called again, and sends the response.
void HttpServer::resume_slow_requests() {
  if (!lane_) return;
  for (SlowLane::Job& job : lane_->finished().take()) {
    lane_busy_ += job.took;
    if (!job.response) {
      options_.log("Cannot serve the web console " + job.request.path + ": " + job.error);
      options_.on_rejected("failed");
      job.response = std::make_shared<PreparedResponse>(
          HttpResponse{500, "text/plain; charset=utf-8", std::string(kInternalError) + "\n"});
    }
    cache_.insert(job.request, job.change, job.response);
    for (MHD_Connection* connection : job.waiting) {
      Client& client = Callbacks::client_of(connection);
      client.built = job.response;
      client.built_for = job.request.bindings;
      client.since = Clock::now();
      MHD_resume_connection(std::exchange(client.awaits_lane, nullptr));
    }
  }
}

bool HttpServer::respond(MHD_Connection* to, const char* url) {
  if (options_.web_socket_path == url) return open_web_socket(to);
  Login login;
  const Access access = read_access_of(to, login);
  if (access != Access::granted && access != Access::no_login) return deny_access(to, access);
  const std::optional<Bindings> bindings =
      access == Access::granted ? bindings_of(login) : std::nullopt;
  HttpRequest request;
  request.needs_login = !login.proxy_user && !login.has_password && options_.needs_login();
  MHD_get_connection_values(to, MHD_GET_ARGUMENT_KIND, Callbacks::collect, &request.query);
  auto path = decode_url(url);
  bool valid = path.has_value();
  for (auto& [name, value] : request.query) {
    auto decoded_name = decode_url(name);
    auto decoded_value = decode_url(value);
    valid = valid && decoded_name && decoded_value;
    if (!valid) break;
    name = std::move(*decoded_name);
    value = std::move(*decoded_value);
  }
  if (!valid) return reject(to, 400, "malformed", "the URL is not valid percent-encoded UTF-8");
  request.path = std::move(*path);
  request.last_event = sanitize_text(text_or_nothing(header(to, "Last-Event-ID")), 20);
  if (unsent_ > options_.max_unsent) {
    return reject(to, 503, "too_many_clients", kBusy);
  }
  try {
    if (!bindings) {
      // The scripts of a page always send this header, and must not cause a browser's prompt.
      Callbacks::client_of(to).needs_password =
          !options_.access.users.empty() && header(to, "Clusterd-Session") == nullptr;
      HttpResponse content = site_.get_without_login(request);
      if (content.status == 401) options_.on_rejected("not_permitted");
      return send(to, std::move(content));
    }
    request.bindings = *bindings;
    // The login has been checked again, because it may have ended while the request waited.
    if (const auto built = std::exchange(Callbacks::client_of(to).built, nullptr)) {
      if (Callbacks::client_of(to).built_for == request.bindings) return send(to, built);
    }
    if (defer_get(to, request)) return true;
    const std::uint64_t change = changes_;
    if (const auto known = cache_.find(request, change)) return send(to, known);
    if (const std::string kind = lane_ ? options_.slow.kind_of(request) : ""; !kind.empty()) {
      return pass_to_lane(to, kind, request);
    }
    HttpResponse content = site_.get(request);
    if (content.stream) return open_stream(to, *content.stream, login, *bindings);
    const auto prepared = std::make_shared<PreparedResponse>(std::move(content));
    cache_.insert(request, change, prepared);
    return send(to, prepared);
  } catch (const std::exception& error) {
    options_.log("Cannot serve the web console " + request.path + ": " + error.what());
    return reject(to, 500, "failed", kInternalError);
  }
}

bool HttpServer::deny_access(MHD_Connection* to, Access why) {
  constexpr const char* kText = "text/plain; charset=utf-8";
  Callbacks::client_of(to).needs_password = why != Access::wrong_token;
  if (why == Access::wrong_token || why == Access::wrong_password) {
    options_.on_wrong_secret(address_of(to));
  }
  switch (why) {
    case Access::foreign_host:
      return reject(to, 403, "foreign_host",
                    "use an IP address, localhost, or a host name that is listed in web_names in "
                    "clusterd.yaml");
    case Access::clear_text:
      return reject(to, 403, "not_permitted",
                    "this request requires TLS except on the loopback interface: set web_config in "
                    "clusterd.yaml, and replace the token or password");
    case Access::wrong_token:
      options_.on_rejected("wrong_password");
      return send(to, options_.wrong_token);
    case Access::no_certificate:
      return reject(to, 403, "no_certificate",
                    "a client certificate signed by this server's client CA is required");
    case Access::wrong_password:
      return reject(to, 401, "wrong_password", "incorrect user name or password");
    case Access::later:
      return send(to, {429, kText, "too many failed logins: try again in a moment\n"});
    case Access::no_password:
    case Access::no_login:
    case Access::granted:
      break;
  }
  return send(to, {401, kText, "a user name and password are required\n"});
}

bool HttpServer::deny_proxy(MHD_Connection* to, const ProxyDenial& denial) {
  options_.on_proxy_denial(address_of(to), denial);
  return reject(to, 403, "not_permitted", render(denial.cause).c_str());
}

bool HttpServer::reject(MHD_Connection* to, int status, const char* kind, const char* why) {
  options_.on_rejected(kind);
  return send(to, {status, "text/plain; charset=utf-8", std::string(why) + "\n"});
}

bool HttpServer::send(MHD_Connection* to, HttpResponse content) {
  return send(to, std::make_shared<PreparedResponse>(std::move(content)));
}

bool HttpServer::send(MHD_Connection* to, const std::shared_ptr<PreparedResponse>& content) {
  const int status = content->status();
  const std::string& tag = content->tag();
  const Client& client = Callbacks::client_of(to);
  const bool known =
      !client.post && status == 200 && text_or_nothing(header(to, "If-None-Match")) == tag;
  const bool use_gzip = !known && accepts_gzip(text_or_nothing(header(to, "Accept-Encoding")));
  const std::string* compressed = use_gzip ? content->compressed() : nullptr;
  auto body =
      std::make_unique<Body>(Body{this, content, compressed ? *compressed : content->body()});
  if (known) body->text = {};
  MHD_Response* response = MHD_create_response_from_buffer_with_free_callback_cls(
      body->text.size(), const_cast<char*>(body->text.data()), Callbacks::free_body, body.get());
  if (response == nullptr) return false;
  unsent_ += body.release()->text.size();
  MHD_add_response_header(response, "Content-Type", content->type());
  MHD_add_response_header(response, "Vary", "Accept-Encoding, Authorization, Clusterd-Session");
  if (compressed != nullptr) MHD_add_response_header(response, "Content-Encoding", "gzip");
  MHD_add_response_header(response, "Cache-Control", client.post ? "no-store" : "no-cache");
  if (!client.post) MHD_add_response_header(response, "ETag", tag.c_str());
  if (status == 401) {
    MHD_add_response_header(response, "WWW-Authenticate",
                            client.needs_password ? R"(Basic realm="clusterd")" : "Bearer");
  }
  if (status == 429) MHD_add_response_header(response, "Retry-After", "1");
  if (status == 405) MHD_add_response_header(response, "Allow", "GET, HEAD");
  return queue(to, known ? 304 : status, response);
}

bool HttpServer::open_stream(MHD_Connection* to, std::uint64_t after, const Login& login,
                             const Bindings& bindings) {
  // Rejecting the new stream would let one client hold all slots. An evicted browser reconnects and
  // continues after its last event.
  const auto is_live = [](const Stream& stream) { return !stream.evicted; };
  if (std::cmp_greater_equal(std::count_if(streams_.begin(), streams_.end(), is_live),
                             options_.max_streams)) {
    Stream& oldest = *std::find_if(streams_.begin(), streams_.end(), is_live);
    oldest.evicted = true;
    options_.on_rejected("too_many_clients");
    disconnect(*oldest.client);  // wait() finds the closed socket and ends the stream
  }
  Stream stream{this, to, &Callbacks::client_of(to), after, "retry: 2000\n\n"};
  stream.login = login;
  stream.text += site_.events_after(stream.seen, bindings);
  unsent_ += stream.text.size();
  MHD_Response* response = MHD_create_response_from_callback(
      MHD_SIZE_UNKNOWN, 4096, Callbacks::read_stream, &streams_.emplace_back(std::move(stream)),
      Callbacks::end_stream);
  if (response == nullptr) {
    clear_buffer(streams_.back());
    streams_.pop_back();
    return false;
  }
  streams_.back().client->streaming = true;
  watched_ = true;
  MHD_add_response_header(response, "Content-Type", "text/event-stream");
  MHD_add_response_header(response, "Cache-Control", "no-store");
  return queue(to, 200, response);
}

bool HttpServer::open_web_socket(MHD_Connection* to) {
  const auto value = [to](const char* name) { return text_or_nothing(header(to, name)); };
  const std::string origin = value("Origin");  // only browsers send it
  const bool is_own = origin == "https://" + value("Host") || origin == "http://" + value("Host");
  const bool foreign = !is_host_allowed(to) || (!origin.empty() && !is_own);
  const Access access = foreign ? Access::foreign_host : check_.of_transport(to);
  if (access != Access::granted) return deny_access(to, access);
  const auto accept = web_socket_accept(value("Sec-WebSocket-Key"));
  if (!accept || lower_ascii(value("Upgrade")) != "websocket" ||
      value("Sec-WebSocket-Version") != "13") {
    return reject(to, 400, "malformed", "this path accepts only a WebSocket of version 13");
  }
  auto stream = options_.redeem(
      text_or_nothing(MHD_lookup_connection_value(to, MHD_GET_ARGUMENT_KIND, "ticket")));
  if (!stream) {
    options_.on_wrong_secret(address_of(to));
    return reject(to, 403, "not_permitted", stream.error().message.c_str());
  }
  Callbacks::client_of(to).redeemed = std::move(stream).value();
  MHD_Response* response = MHD_create_response_for_upgrade(Callbacks::upgraded, nullptr);
  if (response == nullptr) return false;
  MHD_add_response_header(response, "Upgrade", "websocket");
  MHD_add_response_header(response, "Sec-WebSocket-Accept", accept->c_str());
  return queue(to, 101, response);
}

bool HttpServer::queue(MHD_Connection* to, int status, MHD_Response* response) {
  Client& client = Callbacks::client_of(to);
  client.responding = true;
  client.since = Clock::now();
  // Without this, keep-alive clients could occupy all connections with occasional requests.
  if (connections_are_scarce() && status != 101) {
    MHD_add_response_header(response, "Connection", "close");
  }
  // Users share the cached pages, so a page detects the proxy by this header.
  if (client.proxy_user) {
    MHD_add_response_header(response, kProxyUserHeader, client.proxy_user->name.c_str());
  }
  MHD_add_response_header(response, "Content-Security-Policy", kContentPolicy);
  MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
  MHD_add_response_header(response, "Referrer-Policy", "no-referrer");
  MHD_add_response_header(response, "Cross-Origin-Resource-Policy", "same-origin");
  const bool queued = MHD_queue_response(to, static_cast<unsigned>(status), response) == MHD_YES;
  MHD_destroy_response(response);
  return queued;
}

}  // namespace clusterd::http
