// WebFrontend: serves the status page and the HTTP API from a copy of the state. Main loop only.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "clusterd/daemon/http_listener.h"
#include "clusterd/runtime/state_cache.h"
#include "clusterd/web/site.h"

namespace clusterd::node_daemon {

class WebFrontend {
 public:
  // Site describes `node` and `with_actions`, and HttpListener describes `on_change`.
  WebFrontend(Loop& loop, std::unique_ptr<StateCache> cache, const std::string& node,
              bool with_actions, http::HttpServerOptions options,
              std::function<void(const std::string&)> on_change)
      : cache_(std::move(cache)),
        site_(
            node, [this] { return cache_->responder(); }, with_actions),
        listener_(loop, site_, std::move(options), "web_listen", std::move(on_change)) {}
  // The loop has stopped, so the server's thread must stop waiting for it before it can be joined.
  ~WebFrontend() { cache_->close(); }

  [[nodiscard]] HttpListener& listener() { return listener_; }

 private:
  const std::unique_ptr<StateCache> cache_;
  web::Site site_;
  HttpListener listener_;
};

}  // namespace clusterd::node_daemon
