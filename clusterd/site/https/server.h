// Server: the HTTPS server for paired sites, built on libmicrohttpd.
//
// The TLS handshake fails unless the client has the valid certificate of a paired site, so other
// clients never reach the HTTP parser. Each connection has its own thread. The connections and the
// buffered bytes are bounded for each site, so that one site cannot lock out another.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/data/site_pairing.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::site {

// Receives the POST requests for one path.
struct Route {
  std::size_t max_body = 0;
  // Returns the body of the response. An error becomes the status 503. It may block, and is called
  // concurrently. `peer` is the authenticated site.
  std::function<Result<std::string>(const std::string& peer, const std::string& body)> handle;
};

struct ServerOptions {
  std::string site;                              // the name of this site
  std::map<std::string, SiteCredentials> peers;  // by the name of the other site, with plain keys
  std::map<std::string, Route> routes;           // by path
  // A further connection replaces the oldest one of the address that has the most.
  std::size_t max_unauthenticated = 64;
  // For each site. A further connection replaces the one that has been unused for longest.
  std::size_t max_connections = 512;
  std::size_t max_buffered = 256U << 20;  // bytes of large bodies; beyond it, the status is 503
  Duration handshake_timeout{10'000};     // both timeouts count from the last byte
  Duration idle_timeout{120'000};
};

class Server {
 public:
  // Serves the listening socket. Fails if the credentials cannot be loaded.
  [[nodiscard]] static Result<std::unique_ptr<Server>> open(Descriptor socket,
                                                            ServerOptions options);
  // Closes all connections, and waits for the handlers that are running.
  ~Server();
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

 private:
  struct State;
  Server();
  std::unique_ptr<State> state_;
};

}  // namespace clusterd::site
