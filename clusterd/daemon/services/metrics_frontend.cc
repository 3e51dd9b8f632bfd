#include "clusterd/daemon/services/metrics_frontend.h"

#include <optional>
#include <utility>

#include "clusterd/daemon/stopwatch.h"
#include "clusterd/engine/admin/status/outdated.h"
#include "clusterd/engine/admin/status/site_status.h"
#include "clusterd/runtime/metrics_collector.h"

namespace clusterd::node_daemon {

MetricsFrontend::MetricsFrontend(Loop& loop, metrics::MetricsExporter& metrics,
                                 std::unique_ptr<StateCache> cache, http::HttpServerOptions options,
                                 std::function<void(const std::string&)> on_change)
    : metrics_(metrics),
      cache_(std::move(cache)),
      listener_(loop, *this, std::move(options), "metrics_listen", std::move(on_change)) {}

HttpResponse MetricsFrontend::get(const HttpRequest& request) {
  std::optional<HttpResponse> response;
  if (request.path == metrics::MetricsExporter::kPath) {
    cache_->read([&](const auto& copy, ReserveWatch& watch) {
      publish_gauges(copy, watch);
      response = metrics_.get(request);  // within the read, after which memory is released
    });
  }
  return response ? std::move(*response) : metrics_.get(request);
}

void MetricsFrontend::publish_gauges(const StateCache::Source& copy, ReserveWatch& watch) {
  const Stopwatch stopwatch;
  const auto& reserve = watch.current(copy.state, copy.now);
  metrics_.observe(metrics::Timed::reserve_check, "", stopwatch.seconds());
  MetricsSnapshot snapshot = snapshot_of(copy.state, copy.local, copy.now, reserve);
  snapshot.recording = recording_;
  metrics_.publish(std::move(snapshot));
  metrics_.publish_replicas(is_current(copy.local)
                                ? report_replicas(copy.state, copy.local, copy.now)
                                : std::vector<ReplicaReport>());
}

}  // namespace clusterd::node_daemon
