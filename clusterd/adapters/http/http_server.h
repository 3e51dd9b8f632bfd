// HttpServer: the daemon's door for browsers and for Prometheus, on libmicrohttpd.
//
// One thread of its own serves all connections by events; whatever clients do, the main loop sees
// nothing of it. All is bounded: connections, streams, the time that a request and an answer may
// take, the size of a request and the memory of all unsent answers together. It only reads: any
// method but GET and HEAD is refused, and so is a request with a body.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <thread>

#include "clusterd/adapters/http/access_check.h"
#include "clusterd/adapters/http/answer_cache.h"
#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/ports/website.h"

struct MHD_Connection;
struct MHD_Daemon;
struct MHD_Response;

namespace clusterd {

struct HttpServerOptions {
  std::string listen = "127.0.0.1:9466";  // HOST:PORT, [::1]:PORT; port 0: any free one
  std::set<std::string> names;            // of this server, beside localhost and addresses
  bool any_name = false;                  // clients may call it whatever they like
  WebAccess access;                       // TLS and passwords
  std::size_t max_connections = 256;
  std::size_t max_streams = 64;               // a further stream replaces the oldest one
  std::size_t max_unsent = 64 * 1024 * 1024;  // bytes of answers, all together
  Duration patience{10'000};   // for a request to be whole; a tenth while connections are scarce
  Duration delivery{60'000};   // for an answer to be taken; a tenth likewise
  Duration heartbeat{15'000};  // of streams: finds out who has vanished
  Duration pause{500};         // between two tellings of streams
  Duration reuse{1000};  // how long an answer serves all who ask for it; at most until changed()
  // malformed, foreign_host, no_certificate, wrong_password, not_permitted, too_many_clients,
  // slow_client, failed. On the server's thread.
  std::function<void(const char* kind)> on_rejected = [](const char*) {};
  std::function<void(const std::string& line)> log = [](const std::string&) {};
};

class HttpServer final {
 public:
  // `site` outlives the server, which calls it from its thread. An error: it cannot listen there.
  [[nodiscard]] static Result<std::unique_ptr<HttpServer>> open(Website& site,
                                                                HttpServerOptions options);
  ~HttpServer();
  HttpServer(const HttpServer&) = delete;
  HttpServer& operator=(const HttpServer&) = delete;

  [[nodiscard]] int port() const { return port_; }
  // There may be news for the streams, and other answers. Any thread; costs next to nothing.
  void changed();

 private:
  using Clock = std::chrono::steady_clock;
  // One connection, and since when it is its turn to do something.
  struct Visitor {
    int fd = -1;
    bool taking = false;  // an answer; false: it has to ask
    bool streaming = false;
    Clock::time_point since;
  };
  struct Stream {
    HttpServer* server = nullptr;
    MHD_Connection* connection = nullptr;
    Visitor* visitor = nullptr;
    std::uint64_t seen = 0;
    std::string text;      // to be sent, and how much of it has been
    std::size_t sent = 0;
    bool parked = false;  // suspended until there is something to send
    bool evicted = false;  // it has made room for a newer stream, and is about to end
  };
  struct Body;       // of an answer that is being sent
  struct Callbacks;  // what libmicrohttpd calls

  HttpServer(Website& site, HttpServerOptions options);
  [[nodiscard]] Status start();
  void run();
  void wait();
  [[nodiscard]] int patience_of_poll() const;
  [[nodiscard]] bool connections_are_scarce() const;
  void sweep(Clock::time_point now);
  void tell_streams(Clock::time_point now);
  void feed(Stream& stream, std::string_view text);
  void forget(Stream& stream);
  void cut(const Visitor& visitor);

  // False: the connection is to be closed.
  [[nodiscard]] bool answer(MHD_Connection* to, const char* url);
  [[nodiscard]] bool answer_stranger(MHD_Connection* to, Access why);
  [[nodiscard]] bool refuse(MHD_Connection* to, int status, const char* kind, const char* why);
  [[nodiscard]] bool send(MHD_Connection* to, HttpAnswer answer);
  [[nodiscard]] bool send(MHD_Connection* to, const std::shared_ptr<PreparedAnswer>& answer);
  [[nodiscard]] bool open_stream(MHD_Connection* to, std::uint64_t after);
  [[nodiscard]] bool queue(MHD_Connection* to, int status, MHD_Response* response);

  Website& site_;
  const HttpServerOptions options_;
  AccessCheck check_;
  AnswerCache cache_;
  int port_ = 0;
  Descriptor wake_;
  MHD_Daemon* daemon_ = nullptr;
  std::list<Visitor> visitors_;
  std::list<Stream> streams_;
  std::size_t unsent_ = 0;
  Clock::time_point next_telling_;
  Clock::time_point next_heartbeat_;
  std::atomic<std::uint64_t> changes_ = 0;
  std::atomic<bool> changed_ = false;  // since the streams were told
  std::atomic<bool> watched_ = false;  // somebody has a stream
  std::atomic<bool> stopping_ = false;
  std::thread thread_;
};

}  // namespace clusterd
