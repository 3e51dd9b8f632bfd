// Simulates the part of one host's clusterd-heartbeat that renews watchdog leases outside the ring
// (R20), and the daemon's connection to it. SimHeartbeat carries its pings through the storage.
#pragma once

#include <functional>
#include <optional>
#include <utility>

#include "clusterd/model/cluster/lease_renewer.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimRenewer {
 public:
  using Post = std::function<void(Event)>;
  struct Hooks {
    std::function<Instant()> clock;
    std::function<void(Instant)> extend;  // postpones the deadline of the host's watchdog
  };

  SimRenewer(SimEnv& env, SimHost& host, Hooks hooks)
      : env_(env), host_(host), hooks_(std::move(hooks)) {
    env.renewers[host.id] = this;
  }
  SimRenewer(const SimRenewer&) = delete;
  SimRenewer& operator=(const SimRenewer&) = delete;

  void connect(Post post);
  void disconnect();
  void power_cut();
  void configure(const ConfigureRenewer& request);

  [[nodiscard]] bool is_running() const { return !missing_since_; }
  // Returns what a ping that is sent now acknowledges.
  [[nodiscard]] FlatMap<NodeId, ReceivedPing> accepted() const;
  void receive(LeasePath path, NodeId sender, const HeartbeatSlot& ping);

  // ---- faults ----
  // Ends or starts the process. A new one resumes the saved request, if there is one.
  void set_running(bool running);
  // While it is unreachable, the renewer keeps working, but exchanges nothing with the daemon.
  void set_reachable(bool reachable);
  // A firewall drops the datagrams of this host, but not Corosync's.
  void set_port_open(bool open) { port_open_ = open; }

 private:
  void deliver_request();
  void start_pings();
  void send_pings();
  void report();

  SimEnv& env_;
  SimHost& host_;
  const Hooks hooks_;
  Post post_;
  std::optional<ConfigureRenewer> request_;  // of the running daemon
  std::optional<ConfigureRenewer> saved_;    // removed by a daemon that finds the process missing
  RenewerReported reported_;                 // to the running daemon
  std::optional<LeaseRenewer> renewer_;      // from its first request on
  std::optional<Instant> missing_since_;     // the process is not running
  bool reachable_ = true;
  bool port_open_ = true;
  bool ticking_ = false;
};

}  // namespace clusterd::sim
