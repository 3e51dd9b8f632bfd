// MetricsCollector derives the gauges and the event counters from the local replica.
//
// The main loop only counts events. The gauges cost time for each VM, so they are computed for each
// scrape, on the thread that serves it. A daemon that is not scraped does not pay for them.
#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <tuple>

#include "clusterd/engine/controller.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/model/api/failover_phases.h"
#include "clusterd/ports/metrics.h"

namespace clusterd {

// Returns the gauges for `state`. `reserve` is the result of ReserveWatch, or nullopt if unknown.
[[nodiscard]] MetricsSnapshot snapshot_of(const ClusterState& state, const LocalView& local,
                                          ClusterTime now, const std::optional<Reserve>& reserve);

// Counts each fence, VM start and failover phase once, starting when this daemon is first synced.
// Events that the daemon missed while it was demoted are counted after the state transfer.
class HistoryCounter {
 public:
  explicit HistoryCounter(Metrics& metrics) : metrics_(metrics) {}

  // Counts the new events. Has no effect unless `synced`, because the state may then be outdated.
  void update(const ClusterState& state, bool synced);

 private:
  struct Watched {
    std::bitset<std::tuple_size_v<FailoverPhases>> observed;
    bool closed = false;  // no further phase will be observed
  };

  void begin(const ClusterState& state);
  void count(const ClusterState& state, const HistoryEvent& event);
  void observe(const ClusterState& state, const FailoverRecord& record);

  Metrics& metrics_;
  std::optional<std::uint64_t> next_;  // the first uncounted event; nullopt until synced
  std::map<std::uint64_t, Watched> failovers_;
  std::set<VmId> unhealthy_;  // stopped after failed health checks, and not started since
};

class MetricsCollector {
 public:
  explicit MetricsCollector(Metrics& metrics) : history_(metrics) {}

  // Counts new history events. Call it after each Driver::run_pending(). Returns false, and does
  // nothing, if nothing has changed.
  bool update(const ClusterState& state, const LocalView& local);

 private:
  // What the status depends on. A change that depends only on time, such as an operation becoming
  // stuck, appears when the coordinator advances the cluster time, every 30 s.
  struct Inputs {
    Position position;
    ClusterTime time;
    bool quorate = false;
    bool active = false;
    FlatSet<NodeId> group;
    std::size_t local_alarms = 0;
    bool ring_stalled = false;
    FlatSet<NodeId> unconfirmed;
    friend bool operator==(const Inputs&, const Inputs&) = default;
  };

  HistoryCounter history_;
  std::optional<Inputs> last_inputs_;
};

}  // namespace clusterd
