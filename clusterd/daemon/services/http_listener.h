// HttpListener: an HTTP server that the daemon can run without. Main loop only.
//
// Any local user can bind a TCP port above 1023 while the daemon restarts. The listener therefore
// never fails: it reports the problem and tries again until the address is free.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/adapters/http/http_server.h"
#include "clusterd/base/notice.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

class HttpListener {
 public:
  static constexpr Duration kRetry{1000};

  // Makes the first attempt at once. `setting` is the key in clusterd.yaml that holds the address.
  // `on_change` receives a log line when the problem appears, changes or ends, and may be called
  // from this constructor. `loop` and `site` outlive the listener.
  HttpListener(Loop& loop, Website& site, http::HttpServerOptions options, std::string setting,
               std::function<void(const std::string& line)> on_change);
  ~HttpListener();
  HttpListener(const HttpListener&) = delete;
  HttpListener& operator=(const HttpListener&) = delete;

  // Returns why the server is not listening, or nullopt if it is.
  [[nodiscard]] const std::optional<Notice>& problem() const { return problem_; }
  // Forwards to HttpServer::changed() if the server is listening.
  void changed();

 private:
  void attempt();

  Loop& loop_;
  Website& site_;
  const http::HttpServerOptions options_;
  const std::string setting_;
  const std::function<void(const std::string& line)> on_change_;
  std::unique_ptr<http::HttpServer> server_;
  std::optional<Notice> problem_;
  Loop::TimerId retry_ = Loop::kNoTimer;
};

}  // namespace clusterd::node_daemon
