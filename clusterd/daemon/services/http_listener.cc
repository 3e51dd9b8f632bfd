#include "clusterd/daemon/services/http_listener.h"

#include <utility>

#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"

namespace clusterd::node_daemon {

HttpListener::HttpListener(Loop& loop, Website& site, http::HttpServerOptions options,
                           std::string setting,
                           std::function<void(const std::string& line)> on_change)
    : loop_(loop),
      site_(site),
      options_(std::move(options)),
      setting_(std::move(setting)),
      on_change_(std::move(on_change)) {
  attempt();
}

HttpListener::~HttpListener() {
  loop_.cancel_timer(retry_);
}

void HttpListener::changed() {
  if (server_) server_->changed();
}

void HttpListener::attempt() {
  auto server = http::HttpServer::open(site_, options_);
  if (server) {
    server_ = std::move(server).value();
    if (std::exchange(problem_, std::nullopt)) {
      on_change_(setting_ + ": now listening at " + options_.listen);
    }
    return;
  }
  retry_ = loop_.add_timer(kRetry, [this] { attempt(); });
  const Notice problem = notice::http_listen_failed(setting_, server.error().message);
  if (std::exchange(problem_, problem) != problem) on_change_(render(problem));
}

}  // namespace clusterd::node_daemon
