// MetricsCollector derives the gauges and the event counters from the local replica.
//
// It builds a snapshot on its own timer, at most once a second and only after a change, so it
// delays no failover and costs nothing while the daemon is idle. Only the replicas of recovery
// plans, which age without a change, are published every second.
#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <tuple>

#include "clusterd/engine/controller.h"
#include "clusterd/engine/reserve/reserve.h"
#include "clusterd/model/api/failover_phases.h"
#include "clusterd/ports/loop.h"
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
  using Take = std::function<MetricsSnapshot()>;
  using TakeReplicas = std::function<std::vector<ReplicaReport>()>;
  static constexpr Duration kPublishDelay{1000};  // the maximum age of a scraped value

  // `take` and `take_replicas` return the current values. They are called on the loop.
  MetricsCollector(Loop& loop, Metrics& metrics, Take take, TakeReplicas take_replicas);
  ~MetricsCollector();
  MetricsCollector(const MetricsCollector&) = delete;
  MetricsCollector& operator=(const MetricsCollector&) = delete;

  // Counts new history events and publishes a snapshot within kPublishDelay. Call it after each
  // Driver::run_pending(). Returns false, and does nothing, if nothing has changed.
  bool update(const ClusterState& state, const LocalView& local);

 private:
  // The inputs of a snapshot. A change that depends only on time, such as an operation becoming
  // stuck, appears when the coordinator advances the cluster time, every 30 s.
  struct Inputs {
    Position position;
    ClusterTime time;
    bool quorate = false;
    bool active = false;
    FlatSet<NodeId> group;
    std::size_t local_alarms = 0;
    friend bool operator==(const Inputs&, const Inputs&) = default;
  };

  // Publishes the replicas after kPublishDelay, and repeats that while there are any.
  void schedule_replicas();

  Loop& loop_;
  Metrics& metrics_;
  const Take take_;
  const TakeReplicas take_replicas_;
  HistoryCounter history_;
  std::optional<Inputs> last_inputs_;
  Loop::TimerId timer_ = Loop::kNoTimer;
  Loop::TimerId replica_timer_ = Loop::kNoTimer;
};

}  // namespace clusterd
