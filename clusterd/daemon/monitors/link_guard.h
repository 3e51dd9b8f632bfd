// LinkGuard measures this node's Corosync links, keeps Corosync off the bad ones, and takes the
// node out of a ring that it disturbs (protocol rule R37). It works without the ring. Main loop
// only.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/adapters/corosync/probe_sockets.h"
#include "clusterd/engine/controller.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"
#include "clusterd/runtime/ring_monitor.h"

namespace clusterd::node_daemon {

class LinkGuard {
 public:
  struct Hooks {
    std::function<void(Event)> post;
    std::function<void(const std::string&)> warn;  // called whenever an alarm begins or ends
  };

  // Begins to probe on UDP `port`. The references must outlive this object.
  LinkGuard(Loop& loop, const Controller& controller, const RingMonitor& ring, std::uint16_t port,
            Hooks hooks);
  ~LinkGuard() { loop_.cancel_timer(timer_); }
  LinkGuard(const LinkGuard&) = delete;
  LinkGuard& operator=(const LinkGuard&) = delete;

  // Takes Corosync's timeouts from `ring`, and adds the measurements to it.
  void complete(RingSnapshot& ring);
  void add_alarms(std::vector<Notice>& alarms) const;
  // Returns whether this node blocks all its links. An alarm begins or ends with each change.
  [[nodiscard]] bool has_left() const { return applied_.remedy.leave && !applied_.blocked.empty(); }

 private:
  // What the worker has read and done.
  struct Applied {
    std::optional<corosync::KnetLinks> links;  // the latest that could be read
    bool corosync_runs = true;
    corosync::LinkRemedy remedy;
    std::set<corosync::LinkPath> blocked;
    Instant blocked_at;
    std::optional<Error> error;
  };

  static Applied apply(Applied applied, const corosync::LinkRemedy& remedy, NodeId self,
                       bool may_restore_mtu);
  void run_round();
  [[nodiscard]] corosync::RingFacts ring_facts() const;
  void start_applying();
  void on_applied(Applied applied);
  void update_alarms();

  Loop& loop_;
  const Controller& controller_;
  const RingMonitor& ring_;
  const std::uint16_t port_;
  const Hooks hooks_;
  const Instant started_;
  corosync::LinkTable table_;
  corosync::ProbeSockets sockets_;
  Applied applied_;
  std::optional<Instant> applied_at_;  // nullopt while the worker is busy
  Duration ring_change_{0};
  Duration removal_{0};
  std::map<std::uint8_t, Instant> flooded_until_;  // by link
  FlatMap<NodeId, Instant> unmeasured_since_;
  std::map<std::string, Notice> alarms_;  // by a key that omits the measured values
  bool has_fault_ = false;                // as last posted
  Loop::TimerId timer_ = Loop::kNoTimer;
  Worker worker_{loop_};
};

}  // namespace clusterd::node_daemon
