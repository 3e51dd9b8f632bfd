// A minimal HTTP client that can also send malformed requests.
#pragma once

#include <string>

#include "clusterd/os/descriptor.h"

namespace clusterd::test {

// A connection to a port on 127.0.0.1.
class HttpClient {
 public:
  explicit HttpClient(int port);

  // Returns false unless the server accepted all bytes.
  bool write(const std::string& bytes) const;
  // Reads until the server closes the connection, or until the text `until` has been received.
  [[nodiscard]] std::string read(const std::string& until = {}) const;
  // Returns whether the server closes the connection within `ms` of its last data, which is
  // discarded.
  [[nodiscard]] bool closed_within(int ms) const;

 private:
  Descriptor fd_;
};

struct HttpReply {
  int status = 0;  // 0 if there was no reply
  std::string head;
  std::string body;
};
[[nodiscard]] HttpReply parse_reply(const std::string& bytes);

// Sends one request on a new connection. Each line of `headers` must end with "\r\n".
[[nodiscard]] HttpReply http_get(int port, const std::string& target,
                                 const std::string& headers = "Host: localhost\r\n",
                                 const std::string& method = "GET");

}  // namespace clusterd::test
