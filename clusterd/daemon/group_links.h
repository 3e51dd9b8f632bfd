// Connects the driver and the Corosync group, each of which needs a reference to the other.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/adapters/corosync/corosync_group.h"
#include "clusterd/runtime/driver.h"
#include "clusterd/runtime/ring_monitor.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {

// Owns the group and passes its events to the driver. After each event it calls `wake`, because the
// driver only queues them. It also exchanges the probes of a RingMonitor, and calls `wake` when the
// monitor's findings change.
class CorosyncLink final : private GroupListener {
 public:
  CorosyncLink(Loop& loop, NodeId self, Driver& driver, std::function<void()> wake,
               const corosync::CorosyncGroup::Options& options)
      : loop_(loop),
        driver_(driver),
        wake_(std::move(wake)),
        ring_(self, watchdog::boottime()),
        group_(loop, *this, options) {
    probe();
  }
  ~CorosyncLink() override { loop_.cancel_timer(probe_timer_); }
  CorosyncLink(const CorosyncLink&) = delete;
  CorosyncLink& operator=(const CorosyncLink&) = delete;

  [[nodiscard]] corosync::CorosyncGroup& group() { return group_; }
  [[nodiscard]] const RingMonitor& ring() const { return ring_; }

 private:
  void probe_in(Duration pause) {
    loop_.cancel_timer(probe_timer_);
    probe_timer_ = loop_.add_timer(pause, [this] { probe(); });
  }
  void probe() {
    // A probe that Corosync does not accept never comes back, which the monitor reports.
    static_cast<void>(
        group_.multicast(ring_.probe(driver_.controller().state(), watchdog::boottime())));
    probe_in(RingMonitor::kInterval);
    wake_on_new_findings();
  }
  void wake_on_new_findings() {
    const Instant now = watchdog::boottime();
    const Findings findings{ring_.is_stalled(now), ring_.unconfirmed(now)};
    if (std::exchange(findings_, findings) != findings) wake_();
  }

  void on_view(const ViewChanged& view) override {
    ring_.on_view(view);
    // Commands are rejected until the probe returns.
    if (ring_.is_stalled(watchdog::boottime())) probe_in(Duration(1));
    driver_.on_view(view);
    wake_();
  }
  void on_quorum(const QuorumChanged& quorum) override {
    driver_.on_quorum(quorum);
    wake_();
  }
  void on_stalled() override {
    driver_.on_stalled();
    wake_();
  }
  void on_silent(const FlatSet<NodeId>& nodes) override {
    ring_.on_silent(nodes);
    driver_.on_silent(nodes);
    wake_();
  }
  void on_message(GroupMember sender, std::string_view bytes) override {
    if (ring_.on_message(sender.node, bytes, watchdog::boottime())) return wake_on_new_findings();
    driver_.on_message(sender, bytes);
    wake_();
  }
  void on_lost(const std::string& reason) override {
    ring_.on_silent({});
    driver_.on_lost(reason);
    wake_();
  }
  void on_writable() override {
    driver_.on_writable();
    wake_();
  }

  using Findings = std::pair<bool, FlatSet<NodeId>>;

  Loop& loop_;
  Driver& driver_;
  std::function<void()> wake_;
  RingMonitor ring_;
  Findings findings_;
  Loop::TimerId probe_timer_ = Loop::kNoTimer;
  corosync::CorosyncGroup group_;
};

// Stands in for the group, which can only be created after the driver. Sending fails until set().
class LateGroup final : public Group {
 public:
  void set(Group* group) { group_ = group; }
  SendStatus multicast(std::string_view bytes) override {
    return group_ == nullptr ? SendStatus::failed : group_->multicast(bytes);
  }
  void leave() override {
    if (group_ != nullptr) group_->leave();
  }

 private:
  Group* group_ = nullptr;
};

}  // namespace clusterd::node_daemon
