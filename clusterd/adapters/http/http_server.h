// HttpServer: an HTTP server for browsers, Prometheus and Alertmanager, built on libmicrohttpd.
//
// One separate thread serves all connections, so clients cannot delay the main loop. The numbers of
// connections and streams, the duration of requests and responses, the size of a request and the
// memory for unsent responses are all bounded. Only GET and HEAD without a body are accepted,
// and POST for the handlers. A stream is a long-lived response that carries server-sent events.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/adapters/http/access_check.h"
#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/adapters/http/proxy_check.h"
#include "clusterd/adapters/http/response_cache.h"
#include "clusterd/adapters/http/slow_lane.h"
#include "clusterd/adapters/http/web_socket.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/api/principal.h"
#include "clusterd/os/mailbox.h"
#include "clusterd/ports/website.h"

struct MHD_Connection;
struct MHD_Daemon;
struct MHD_Response;
struct MHD_UpgradeResponseHandle;

namespace clusterd::http {

struct HttpServerOptions {
  std::string listen = "127.0.0.1:9466";  // IP address and port; see listen_at()
  std::set<std::string> names;  // accepted in the Host header, besides localhost and IP addresses
  bool any_name = false;        // accept every Host header
  WebAccess access;             // TLS and passwords
  WebProxy proxy;               // its users need no password of `access`
  std::vector<PostHandler> handlers;
  // While this returns true, a client reads only with a token, a session, a password of `access` or
  // through the proxy. Each of them replaces the others, and a login needs none of them.
  std::function<bool()> needs_login = [] { return false; };
  // Returns the owner of a bearer token, or else of a session. Either may be empty.
  std::function<std::optional<Principal>(const std::string& token, const std::string& session)>
      identify = [](const std::string&, const std::string&) { return std::optional<Principal>(); };
  // Serves the GET requests that take too long for the Website, with the same access rules. Returns
  // false for a path that it does not serve. Otherwise it has the duties of PostHandler::handle,
  // and must also bound the number of requests that wait.
  std::function<bool(const HttpRequest& request, const PostHandler::Respond& respond)> get_later;
  // If `kind_of` is set, these are not passed to the Website. At most half of max_connections wait.
  SlowRequests slow;
  // The response to a bearer token that a handler requires or does not accept.
  HttpResponse wrong_token{401, "text/plain; charset=utf-8", "a valid token is required\n"};
  // A WebSocket at this path carries the stream that `redeem` returns for its parameter `ticket`.
  // The ticket replaces basic authentication. `redeem` must not block, and bounds the streams.
  std::optional<std::string> web_socket_path;
  std::function<Result<Descriptor>(const std::string& ticket)> redeem;
  std::size_t max_connections = 256;
  std::size_t max_streams = 64;               // a further stream replaces the oldest one
  std::size_t max_unsent = 64 * 1024 * 1024;  // bytes of all unsent responses
  // These two timeouts are reduced to a tenth while over 75% of max_connections are in use.
  Duration request_timeout{10'000};   // to receive a complete request
  Duration response_timeout{60'000};  // for the client to read a response
  Duration heartbeat{15'000};         // keep-alive interval of streams; detects dead clients
  Duration update_interval{500};      // the shortest time between two updates of the streams
  Duration cache_lifetime{1000};      // of a response; changed() ends it earlier
  // Called on the server's thread with one of: malformed, foreign_host, no_certificate,
  // wrong_password, not_permitted, too_many_clients, slow_client, failed.
  std::function<void(const char* kind)> on_rejected = [](const char*) {};
  // Also called for a wrong bearer token, or a wrong password of basic authentication.
  std::function<void(const std::string& address)> on_wrong_secret = [](const std::string&) {};
  // Also called for a request whose headers of single sign-on are rejected.
  std::function<void(const std::string& address, const ProxyDenial& denial)> on_proxy_denial =
      [](const std::string&, const ProxyDenial&) {};
  std::function<void(const std::string& line)> log = [](const std::string&) {};
};

class HttpServer final {
 public:
  // Starts the server. `site` outlives it and is called on its thread. Fails if it cannot listen.
  [[nodiscard]] static Result<std::unique_ptr<HttpServer>> open(Website& site,
                                                                HttpServerOptions options);
  ~HttpServer();
  HttpServer(const HttpServer&) = delete;
  HttpServer& operator=(const HttpServer&) = delete;

  [[nodiscard]] int port() const { return port_; }
  // Invalidates the cached responses and updates the streams. It is cheap, and any thread may call
  // it.
  void changed();

 private:
  using Clock = std::chrono::steady_clock;
  // Also a GET request that waits for `get_later`. That has neither a handler nor a request.
  struct Post {
    const PostHandler* handler = nullptr;
    HttpPost request;
    MHD_Connection* suspended = nullptr;  // until the handler responds; it cannot close meanwhile
    std::optional<HttpResponse> response;
  };
  using Responses = Mailbox<std::pair<Post*, HttpResponse>>;
  struct Client {
    int fd = -1;
    bool responding = false;  // false while a request is being received
    bool streaming = false;
    bool needs_password = false;          // a 401 asks for basic authentication instead of a token
    Clock::time_point since;              // when the current phase began
    std::optional<ProxyUser> proxy_user;  // of the current request
    std::optional<Post> post;
    MHD_Connection* awaits_lane = nullptr;    // suspended until the slow lane has its response
    std::shared_ptr<PreparedResponse> built;  // that response
    Bindings built_for;
    Descriptor redeemed;  // until the upgrade to `web_socket`
    std::unique_ptr<WebSocket> web_socket;
    MHD_UpgradeResponseHandle* upgrade = nullptr;
  };
  // What a GET request has presented. A stream keeps it, to notice a logout or a revocation.
  struct Login {
    std::string token;
    std::string session;
    std::optional<ProxyUser> proxy_user;
    bool has_password = false;  // a correct one of basic authentication
  };
  struct Stream {
    HttpServer* server = nullptr;
    MHD_Connection* connection = nullptr;
    Client* client = nullptr;
    std::uint64_t seen = 0;  // the last event that was queued for this client
    std::string text;        // the output buffer
    std::size_t sent = 0;    // bytes of `text`
    bool suspended = false;  // suspended until there is something to send
    bool evicted = false;    // being closed to make room for a newer stream
    Login login{};
  };
  struct Body;       // of a response that is being sent
  struct Callbacks;  // for libmicrohttpd

  HttpServer(Website& site, HttpServerOptions options);
  [[nodiscard]] Status start();
  void run();
  void wait();
  [[nodiscard]] int poll_timeout() const;
  [[nodiscard]] bool connections_are_scarce() const;
  [[nodiscard]] bool is_host_allowed(MHD_Connection* connection) const;
  [[nodiscard]] Access access_of(MHD_Connection* connection);
  // The same for a GET request. It fills in `login`.
  [[nodiscard]] Access read_access_of(MHD_Connection* connection, Login& login);
  // Returns nullopt if the client may not read now.
  [[nodiscard]] std::optional<Bindings> bindings_of(const Login& login) const;
  [[nodiscard]] PostHandler::Respond responder_for(Post& post) const;
  // Returns true if `get_later` serves the request. The connection is then suspended.
  [[nodiscard]] bool defer_get(MHD_Connection* to, const HttpRequest& request);
  void resume_posts();
  [[nodiscard]] bool pass_to_lane(MHD_Connection* to, const std::string& kind,
                                  const HttpRequest& request);
  void resume_slow_requests();
  void serve_web_sockets(Clock::time_point now);
  void close_web_socket(Client& client);
  void close_slow_clients(Clock::time_point now);
  void update_streams(Clock::time_point now);
  void feed(Stream& stream, std::string_view text);
  void clear_buffer(Stream& stream);
  void disconnect(const Client& client);

  // These return false if the connection must be closed.
  [[nodiscard]] bool begin_request(MHD_Connection* to, std::string_view method, const char* url);
  [[nodiscard]] bool begin_post(MHD_Connection* to, const PostHandler& handler,
                                const std::string& path);
  [[nodiscard]] bool finish_post(MHD_Connection* to, Client& client);
  [[nodiscard]] bool respond(MHD_Connection* to, const char* url);
  [[nodiscard]] bool deny_access(MHD_Connection* to, Access why);
  [[nodiscard]] bool deny_proxy(MHD_Connection* to, const ProxyDenial& denial);
  [[nodiscard]] bool reject(MHD_Connection* to, int status, const char* kind, const char* why);
  [[nodiscard]] bool send(MHD_Connection* to, HttpResponse content);
  [[nodiscard]] bool send(MHD_Connection* to, const std::shared_ptr<PreparedResponse>& content);
  [[nodiscard]] bool open_stream(MHD_Connection* to, std::uint64_t after, const Login& login,
                                 const Bindings& bindings);
  [[nodiscard]] bool open_web_socket(MHD_Connection* to);
  [[nodiscard]] bool queue(MHD_Connection* to, int status, MHD_Response* response);

  Website& site_;
  const HttpServerOptions options_;
  AccessCheck check_;
  ResponseCache cache_;
  int port_ = 0;
  Wakeup wakeup_;
  const std::shared_ptr<Responses> responses_ = std::make_shared<Responses>();
  MHD_Daemon* daemon_ = nullptr;
  std::list<Client> clients_;
  std::list<Stream> streams_;
  std::size_t unsent_ = 0;
  Clock::time_point next_update_;
  Clock::time_point next_heartbeat_;
  std::atomic<std::uint64_t> changes_ = 0;
  std::atomic<bool> changed_ = false;  // since the last update of the streams
  std::atomic<bool> watched_ = false;  // at least one stream is open
  std::atomic<bool> stopping_ = false;
  std::optional<SlowLane> lane_;
  Duration lane_busy_{0};  // since the last update of the streams
  std::thread thread_;
};

}  // namespace clusterd::http
