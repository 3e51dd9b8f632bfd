// What adapters/http serves: a Website, which is read-only and the same for all clients with the
// same roles, and the handlers of POST requests. All calls come from the server's thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/model/api/read_scope.h"
#include "clusterd/model/web_proxy.h"

namespace clusterd {

// All text is URL-decoded, valid UTF-8 and free of control characters.
struct HttpRequest {
  std::string path;
  std::vector<std::pair<std::string, std::string>> query;  // in order; names may repeat
  std::string last_event;    // the id after which an interrupted event stream resumes, if any
  Bindings bindings{};       // of the client's token, session or proxy; they limit the response
  bool needs_login = false;  // the client can read only with a token or a session

  friend bool operator==(const HttpRequest&, const HttpRequest&) = default;
};

struct HttpResponse {
  int status = 200;
  const char* type = "application/json";
  std::string body;
  // If set, the response is an event stream that begins after this event, and has no body.
  std::optional<std::uint64_t> stream = std::nullopt;
};

// Only the path has been validated, like that of an HttpRequest. An absent header is empty.
struct HttpPost {
  std::string path;
  std::string address;  // the client's IP address
  std::string token;    // the bearer token
  std::string session;  // the header Clusterd-Session
  std::string type;     // the header Content-Type
  std::string body;
  // Only for a handler with `for_users`, which then receives no token. A browser sends the proxy's
  // cookie by itself, so this does not prove that the user has intended the request.
  std::optional<ProxyUser> proxy_user;
  // Calls `is_correct`, which checks a password, and returns true. After recent wrong passwords it
  // only returns false. It is valid until the handler returns.
  std::function<bool(const std::function<bool()>& is_correct)> try_password;
};

// The server passes a request on only if it uses TLS or comes from the loopback interface.
struct PostHandler {
  using Respond = std::function<void(HttpResponse)>;

  std::function<bool(const std::string& path)> serves;
  // Called before the body is read. An accepted token replaces basic authentication.
  std::function<bool(const std::string& token)> accepts_token;
  // Must not wait for another thread. Unless it throws, `respond` must be called exactly once,
  // within a bounded time. Any thread may do so, also after the server's destruction.
  std::function<void(const HttpPost& post, Respond respond)> handle;
  std::size_t max_body = 256 * 1024;  // bytes
  std::size_t max_waiting = 32;       // requests for which `respond` has not been called
  // The tokens may also read the Website. A client without a token reaches `handle` if it may read
  // the Website, so `handle` must authenticate it.
  bool for_users = false;
};

class Website {
 public:
  virtual ~Website() = default;

  [[nodiscard]] virtual HttpResponse get(const HttpRequest& request) = 0;
  // Replaces get() for a client that may not read, and so must reveal nothing about the cluster.
  [[nodiscard]] virtual HttpResponse get_without_login(const HttpRequest& /*request*/) {
    return {401, "text/plain; charset=utf-8",
            "a token or a password is required, because the cluster has roles that are limited by "
            "labels: see anonymous_read in clusterd.yaml\n"};
  }
  // Returns the events after `seen` as server-sent events, and advances `seen` to the last one.
  [[nodiscard]] virtual std::string events_after(std::uint64_t& seen, const Bindings& bindings) = 0;
};

}  // namespace clusterd
