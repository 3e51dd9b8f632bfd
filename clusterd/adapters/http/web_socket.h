// WebSocket: carries a byte stream in the binary messages of RFC 6455. wslay does the framing.
#pragma once

#include <poll.h>

#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/os/descriptor.h"

struct gnutls_session_int;
struct wslay_event_context;

namespace clusterd::http {

// Returns the Sec-WebSocket-Accept header for a Sec-WebSocket-Key, or nullopt if that is invalid.
[[nodiscard]] std::optional<std::string> web_socket_accept(std::string_view key);

// No call blocks. It reads only when its buffers are nearly empty, so they hold a few chunks.
class WebSocket {
 public:
  // An upgraded connection, which the caller closes. Output bypasses libmicrohttpd, because its
  // version 0.9.75 would send only four bytes in each TLS record.
  struct Connection {
    int input;  // decrypted
    int output;
    gnutls_session_int* tls = nullptr;  // of `output`
  };

  // `early` was already read from the client.
  WebSocket(Connection client, std::string_view early, Descriptor stream);
  ~WebSocket();
  WebSocket(const WebSocket&) = delete;
  WebSocket& operator=(const WebSocket&) = delete;

  // Moves a bounded amount in each direction. Returns false if either end has closed, or the client
  // has violated the protocol.
  [[nodiscard]] bool transfer();
  // Returns the events after which transfer() can make progress.
  [[nodiscard]] std::array<pollfd, 3> events() const;
  // Queues a ping if the connection is idle. It keeps proxies from closing the connection, and lets
  // TCP detect a dead client.
  void ping();

 private:
  struct Callbacks;  // for wslay

  [[nodiscard]] bool reads_client() const;
  [[nodiscard]] bool write_client();
  void decode(std::string_view bytes);

  const Connection client_;
  const Descriptor stream_;
  wslay_event_context* context_ = nullptr;
  std::string_view undecoded_;
  std::string to_client_;
  std::string to_stream_;
  bool in_data_frame_ = false;
  bool failed_ = false;
};

}  // namespace clusterd::http
