// LoadHistory keeps the load of the last hour of this host and of its domains, in memory
// (docs/design/console.md#load-graphs). A domain takes 6 KiB. All times are those of one monotonic
// clock. Thread-safe.
#pragma once

#include <array>
#include <map>
#include <mutex>
#include <vector>

#include "clusterd/model/api/load_graph.h"

namespace clusterd::load_sampler {

// Counters that have been read at one time: milliseconds for `cpu`, and otherwise bytes. Only
// `memory` is a level instead. A metric that could not be read is absent.
using Readings = std::map<LoadMetric, std::uint64_t>;

// The values of one metric, as adjacent spans of time.
class LoadSeries {
 public:
  static constexpr std::size_t kMaxSpans = 128;
  static constexpr Duration kMaxInterval{75'000};  // between two readings without a gap

  // The time since the last reading is a gap if it was too long, if the counter has fallen, or if
  // `run` has changed. Ignores a reading that is not newer than the last one.
  void add(LoadMetric metric, Duration at, std::uint64_t reading, unsigned run);
  // Returns the average of the measured part of each step. The last step ends at `end`.
  [[nodiscard]] LoadCurves::Curve curve(Duration end) const;
  [[nodiscard]] std::size_t spans() const { return spans_.size(); }

 private:
  struct Span {
    std::uint32_t length;  // ms
    float value;           // negative: a gap
  };
  struct Last {
    Duration at;
    std::uint64_t reading;
    unsigned run;
  };

  void append(Span span);

  std::vector<Span> spans_;  // the last one ends at `last_`
  std::optional<Last> last_;
};

class LoadHistory {
 public:
  // A further domain replaces the one that has been absent for the longest time. It is not recorded
  // while all have been seen within LoadSeries::kMaxInterval.
  static constexpr std::size_t kMaxDomains = 4096;

  // Also forgets the domains that have been absent for an hour.
  void add_host(Duration at, const Readings& readings);
  // `run` is libvirt's id of the domain, which changes with each start.
  void add_domain(VmId vm, unsigned run, Duration at, const Readings& readings);
  // Returns only gaps for an unknown domain.
  [[nodiscard]] LoadCurves read(const LoadQuery& query, Duration now) const;
  [[nodiscard]] std::size_t domains() const;

 private:
  struct Subject {
    void add(Duration at, const Readings& readings, unsigned run);

    std::array<LoadSeries, kLoadMetrics> series;
    Duration seen{0};
  };

  // Requires the mutex. Returns false if no domain is absent.
  [[nodiscard]] bool forget_absent_domain(Duration at);

  mutable std::mutex mutex_;
  Subject host_;
  std::map<VmId, Subject> domains_;
  Duration present_until_{0};  // none of `domains_` counts as absent until then
};

}  // namespace clusterd::load_sampler
