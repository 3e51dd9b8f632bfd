// Client: sends HTTPS requests to the receiver of a paired site, with certificates at both ends.
//
// All calls block, so the daemon's main loop must not make them. One thread at a time may use an
// object. Connections stay open between requests: keep the object to avoid a TLS handshake.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <variant>

#include "clusterd/base/time.h"
#include "clusterd/model/data/site_pairing.h"

namespace clusterd::site {

struct ClientRequest {
  std::string path;  // to which the body is posted
  std::string_view body{};
  std::string_view tail{};             // continues the body
  std::size_t max_response = 1 << 20;  // a longer response is a failure
  Duration connect_timeout{5'000};     // includes the TLS handshake
  Duration stall_timeout{30'000};      // without a byte in either direction
  Duration timeout{0};                 // for the whole request; 0 means no limit
  // Called with the bytes uploaded so far, before each part of at most 64 KiB and at least once a
  // second. It may sleep to limit the bandwidth. Returning false cancels the request.
  std::function<bool(std::uint64_t sent)> progress{};
};

struct ClientResponse {
  int status = 0;
  std::string body;  // comes from the other site, and must be treated as hostile
};

// The request may nevertheless have been executed.
struct ClientFailure {
  enum class Cause : std::uint8_t {
    unreachable,  // no connection, or it broke or stalled
    certificate,  // one side did not accept the certificate of the other
    cancelled,
    other,
  };

  Cause cause = Cause::other;
  std::string message;  // names the address
};

using ClientResult = std::variant<ClientResponse, ClientFailure>;

class Client {
 public:
  // `site` is the name of the other site. The key in `credentials` must be plain.
  Client(const std::string& site, SiteCredentials credentials);
  ~Client();
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // Sends one request to one of the site's declared addresses, such as "192.0.2.31",
  // "192.0.2.31:7443" or "[2001:db8::1]:7443".
  [[nodiscard]] ClientResult send(const std::string& address, const ClientRequest& request);

 private:
  struct Handle;
  std::unique_ptr<Handle> handle_;
};

}  // namespace clusterd::site
