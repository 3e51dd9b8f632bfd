// WebFrontend: serves the web console and the HTTP API from a copy of the state. Main loop only.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "clusterd/daemon/heap.h"
#include "clusterd/daemon/services/http_listener.h"
#include "clusterd/daemon/services/load_api.h"
#include "clusterd/daemon/services/point_api.h"
#include "clusterd/engine/admin/status/outdated.h"
#include "clusterd/notices/requests.h"
#include "clusterd/os/worker.h"
#include "clusterd/runtime/state_cache.h"
#include "clusterd/web/api.h"
#include "clusterd/web/site.h"

namespace clusterd::node_daemon {

class WebFrontend {
 public:
  // Site describes `node` and `with_actions`, and HttpListener describes `on_change`.
  WebFrontend(Loop& loop, const std::function<std::unique_ptr<StateCache>()>& make_cache,
              const std::string& node, bool with_actions, http::HttpServerOptions options,
              std::function<void(const std::string&)> on_change)
      : cache_(make_cache()),
        slow_cache_(make_cache()),
        site_(node, std::bind_front(&StateCache::reader, cache_.get()), with_actions),
        slow_site_(node, std::bind_front(&StateCache::reader, slow_cache_.get()), with_actions),
        loop_(loop),
        points_({std::bind_front(&WebFrontend::run_on_worker, this)}),
        listener_(loop, site_, with_slow_site(with_points(std::move(options))), "web_listen",
                  std::move(on_change)) {}
  // The loop has stopped, so the server's threads must stop waiting for it before they are joined.
  ~WebFrontend() {
    cache_->close();
    slow_cache_->close();
  }

  [[nodiscard]] HttpListener& listener() { return listener_; }

 private:
  void run_on_worker(const std::string& repository, std::function<void()> job) {
    workers_.try_emplace(repository, loop_).first->second.submit([job = std::move(job)] {
      job();
      return Worker::Completion([] {});
    });
  }

  http::HttpServerOptions with_slow_site(http::HttpServerOptions options) {
    options.slow.kind_of = web::Site::slow_kind;
    options.slow.get = [this](const HttpRequest& request) {
      // The user decides by a forecast, so it must not lag.
      if (web::Page::has_forecast(request)) slow_cache_->forget_status();
      return slow_site_.get(request);
    };
    options.slow.on_idle = [this] {
      slow_cache_->forget_status();
      trim_heap();
    };
    return options;
  }

  http::HttpServerOptions with_points(http::HttpServerOptions options) {
    options.get_later = [this, others = options.get_later](const HttpRequest& request,
                                                           const PostHandler::Respond& respond) {
      if (!PointApi::serves(request.path) && !LoadApi::serves(request.path)) return false;
      bool has_state = false;
      cache_->read([&](const StateCache::Source& source, ReserveWatch&) {
        has_state = true;
        const auto respond_marked =
            [respond, mark = outdated_notice(source.state, source.local)](HttpResponse response) {
              respond(web::with_outdated_mark(std::move(response), mark));
            };
        if (others && others(request, respond_marked)) return;
        points_.get(request, source.state, is_current(source.local), respond_marked);
      });
      if (!has_state) respond(web::api_error(503, notice::request_node_unavailable()));
      return true;
    };
    return options;
  }

  const std::unique_ptr<StateCache> cache_;
  const std::unique_ptr<StateCache> slow_cache_;  // like slow_site_, for the slow lane's thread
  web::Site site_;
  web::Site slow_site_;
  Loop& loop_;
  std::map<std::string, Worker> workers_;  // by repository; for the server's thread
  PointApi points_;
  HttpListener listener_;
};

}  // namespace clusterd::node_daemon
