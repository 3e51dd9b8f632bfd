// NetClient: runs TCP, HTTP and heartbeat probes concurrently with libcurl, on the reactor's
// thread. A heartbeat probe reads one line from a TCP port, which must differ from the previous
// one. The caller compares the lines, and enforces timeouts with cancel().
//
// The server is untrusted. At most 64 KiB of headers and 64 KiB of the body are read, and a request
// ends as soon as its result is known. Redirects and proxies are disabled.
#pragma once

#include <curl/curl.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "clusterd/model/config/declarations.h"
#include "resource-agents/probes/probe_result.h"
#include "resource-agents/probes/reactor.h"

namespace clusterd::probes {

struct NetRequest {
  ProbeKind kind = ProbeKind::tcp;  // tcp, http, heartbeat
  std::string address;              // IP address or name
  std::uint16_t port = 0;
  std::string path;            // http: the URL path
  std::uint16_t expect = 200;  // http: the expected status code
  std::string body;            // http: text that the body must contain; may be empty
};

struct NetReply {
  ProbeResult result;
  std::string read;  // heartbeat: the line read from the guest's port, at most 256 bytes
};

class NetClient {
 public:
  using Id = std::uint64_t;
  using Done = std::function<void(NetReply)>;

  explicit NetClient(Reactor& reactor);
  ~NetClient();
  NetClient(const NetClient&) = delete;
  NetClient& operator=(const NetClient&) = delete;

  // Calls `done` once, never from within start().
  Id start(NetRequest request, Done done);
  // Aborts the request without calling `done`. Has no effect on a request that has finished.
  void cancel(Id id);

 private:
  struct Transfer;

  static int on_socket(CURL* easy, curl_socket_t fd, int what, void* self, void* unused);
  static int on_timer(CURLM* multi, long timeout_ms, void* self);
  bool prepare(Transfer& transfer);
  void act(curl_socket_t fd, int events);
  void collect();
  void connected(Transfer& transfer);
  void read_heartbeat(Id id);
  void finish(Id id, NetReply reply);

  Reactor& reactor_;
  CURLM* multi_;
  curl_slist* headers_;
  Reactor::Timer timer_;
  Id next_ = 1;
  std::map<Id, std::unique_ptr<Transfer>> transfers_;
};

}  // namespace clusterd::probes
