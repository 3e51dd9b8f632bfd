// LinkMonitor: polls Corosync's knet statistics, and reports the nodes whose links are all down.
//
// Corosync's own notifications for these statistics arrive up to 1.5 s late (exec/stats.c), too
// late to precede the ring change. The monitor has its own worker, because the group's worker
// blocks in cmap while a ring is forming, which is when the link status matters. Main loop
// only.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "clusterd/adapters/corosync/connection.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/group.h"
#include "clusterd/ports/loop.h"

namespace clusterd::corosync {

class LinkMonitor {
 public:
  // `loop` and `listener` outlive the monitor. `on_statistics` is optional, and is called every few
  // seconds.
  LinkMonitor(Loop& loop, GroupListener& listener, Duration interval,
              std::function<void(RingSnapshot)> on_statistics);
  ~LinkMonitor() { stop(); }

  // Starts polling a new connection, which the caller keeps open until stop(). All nodes count as
  // reachable again.
  void start(const std::shared_ptr<Connection>& connection);
  // Stops polling, and discards the result of a poll that is in progress.
  void stop();
  // Supplies the nodes to poll, and the timeouts for the statistics.
  void set_votes(const VoteFacts& votes) { votes_ = votes; }

 private:
  void poll();
  void on_polled(FlatSet<NodeId> silent, std::optional<RingSnapshot> ring);

  Loop& loop_;
  GroupListener& listener_;
  const Duration interval_;
  const std::function<void(RingSnapshot)> on_statistics_;
  std::weak_ptr<Connection> connection_;
  std::uint64_t session_ = 0;  // changes with each stop()
  std::optional<VoteFacts> votes_;
  FlatSet<NodeId> silent_;  // as last reported to the listener
  std::uint64_t polls_ = 0;
  Loop::TimerId timer_ = Loop::kNoTimer;
  Worker worker_;
};

}  // namespace clusterd::corosync
