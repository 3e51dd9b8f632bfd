// MetricsPage holds the values of all metrics and builds the families of one scrape. It is
// thread-safe.
#pragma once

#include <prometheus/metric_family.h>

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "clusterd/adapters/metrics/metrics_exporter.h"
#include "clusterd/ports/metrics.h"

namespace clusterd::metrics {

// The counters. counter_definition() in page.cc lists the labels of each.
enum class Count {
  fence,
  restart,
  rejected,
  libvirt_call,
  libvirt_error,
  guest_check,
  log_message
};
constexpr Count enum_last(Count) {
  return Count::log_message;
}

class MetricsPage {
 public:
  // Limits on the label combinations of one counter: kMaxSeries for fences and restarts,
  // kMaxReasons for the rest. Further ones are counted as "other", so that a bug or a misbehaving
  // peer cannot exhaust the memory of Prometheus.
  static constexpr std::size_t kMaxSeries = 10000;
  static constexpr std::size_t kMaxReasons = 200;

  explicit MetricsPage(std::string version) : version_(std::move(version)) {}

  void publish(MetricsSnapshot snapshot);
  void publish(std::vector<ReplicaReport> replicas);
  void publish(RingSnapshot ring);
  void publish(LoopSnapshot loop);
  void publish(std::map<std::string, std::size_t> queues);
  void count(Count what, std::vector<std::string> labels);
  void observe_failover(const std::string& phase, double seconds);
  void observe(Timed what, const std::string& label, double seconds);

  [[nodiscard]] std::vector<prometheus::MetricFamily> families() const;

 private:
  // In seconds, from the fastest detection to a slow guest boot.
  static constexpr std::array<double, 13> kPhaseBuckets = {0.1, 0.25, 0.5, 1,  2,  3,  5,
                                                           8,   13,   20,  30, 60, 180};
  // In seconds, for the daemon's own work.
  static constexpr std::array<double, 6> kWorkBuckets = {0.001, 0.01, 0.1, 0.5, 2, 10};

  using Counter = std::map<std::vector<std::string>, std::uint64_t>;
  template <std::size_t N>
  struct Histogram {
    std::array<std::uint64_t, N> counts{};  // not cumulative
    std::uint64_t count = 0;
    double sum = 0;
  };
  template <std::size_t N>
  using Histograms = std::map<std::string, Histogram<N>>;

  template <std::size_t N>
  static void add_sample(Histograms<N>& all, const std::array<double, N>& buckets,
                         const std::string& label, double value);
  template <std::size_t N>
  static prometheus::MetricFamily histogram_family(const char* name, const char* help,
                                                   const char* label, const Histograms<N>& all,
                                                   const std::array<double, N>& buckets);
  void add_counters(std::vector<prometheus::MetricFamily>& page) const;
  void add_times(std::vector<prometheus::MetricFamily>& page) const;

  const std::string version_;
  mutable std::mutex mutex_;  // guards all below
  std::shared_ptr<const MetricsSnapshot> snapshot_ = std::make_shared<MetricsSnapshot>();
  std::shared_ptr<const std::vector<ReplicaReport>> replicas_ =
      std::make_shared<std::vector<ReplicaReport>>();
  RingSnapshot ring_;
  LoopSnapshot loop_;
  std::map<std::string, std::size_t> queues_;
  std::map<Count, Counter> counters_;
  Histograms<kPhaseBuckets.size()> failovers_;  // by phase
  std::map<Timed, Histograms<kWorkBuckets.size()>> times_;
};

}  // namespace clusterd::metrics
