// Downtime: how long a VM would be down if its host lost its power now, and how long it was the
// last time. Pure; shows, and decides nothing.
//
// Made of what was seen: how long Corosync waits, how long the host's fence devices took to answer
// or to prove a death, how long the VM took to start, and those for whom it waits (start_after,
// parallel_starts_per_node). It is meant as an upper bound of a failover in which nothing else goes
// wrong.
#pragma once

#include <map>
#include <optional>
#include <utility>

#include "clusterd/model/report.h"

namespace clusterd {

class Downtime {
 public:
  // `detection`: from the death of a host to the ring without it; 0: not known, and then nothing
  // is. O(history). `state` outlives this.
  Downtime(const ClusterState& state, Duration detection);

  // nullopt: it is not active or not wanted running, its host cannot be fenced, or no start and no
  // fence was ever seen that would tell how long they take.
  [[nodiscard]] std::optional<DowntimeReport> predicted(const VmState& vm, const VmId& id) const;
  // Of its last failover that began within a day of `now` and brought it back.
  [[nodiscard]] std::optional<Duration> measured(const VmId& id, ClusterTime now) const;

 private:
  [[nodiscard]] std::optional<Duration> fence(NodeId node) const;
  void queue_starts();
  [[nodiscard]] Duration start(const VmId& id) const;
  [[nodiscard]] Duration until_started(const VmId& id, NodeId lost, int depth) const;
  [[nodiscard]] Duration until_up(const VmId& id, NodeId lost, int depth) const;

  const ClusterState& state_;
  const Duration detection_;
  Duration agreement_;
  // The longest of each VM that the history knows: of its recoveries, if there was one.
  std::map<VmId, Duration> starts_;
  std::map<VmId, Duration> boots_;     // the same, until its agent answered
  std::map<VmId, std::int64_t> rounds_;  // of starts before its own, if its host died; else none
  std::map<NodeId, Duration> fences_;  // the same, to a proof
  Duration longest_start_{0};          // of any VM; 0: none was seen
  // Answers of until_up(), by VM and depth: many chains of start_after lead to the same VM.
  mutable std::map<std::pair<VmId, int>, Duration> up_;
};

}  // namespace clusterd
