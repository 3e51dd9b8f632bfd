// Simulates one host's heartbeat writer and its path to the shared storage.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/ports/heartbeat.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimHeartbeat final : public Heartbeat {
 public:
  using Post = std::function<void(Event)>;

  SimHeartbeat(SimEnv& env, SimHost& host, std::function<Instant()> clock)
      : env_(env), host_(host), clock_(std::move(clock)) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] Heartbeat* connect(Post post);
  void disconnect();
  void power_cut();

  void configure(const ConfigureHeartbeat& request) override;

  // ---- faults ----
  // While the storage is lost, all I/O from this host blocks.
  void set_lost(bool lost) { lost_ = lost; }
  [[nodiscard]] bool lost() const { return lost_; }
  // Sets the duration of each write and read cycle.
  void set_delay(SimTime delay) { delay_ = delay; }

 private:
  struct Storage {
    HeartbeatTracker watch;
    std::optional<StorageObserved> reported;
  };
  void tick();
  [[nodiscard]] std::string location(const std::string& name, const std::string& path) const;
  void exchange(Instant begun);
  void report();

  SimEnv& env_;
  SimHost& host_;
  const std::function<Instant()> clock_;
  Post post_;
  ConfigureHeartbeat request_;               // survives daemon restarts
  std::map<std::string, Storage> storages_;  // reset for each daemon
  bool ticking_ = false;
  bool io_pending_ = false;
  bool lost_ = false;
  SimTime delay_{0};
};

}  // namespace clusterd::sim
