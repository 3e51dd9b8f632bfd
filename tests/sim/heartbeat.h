// Simulates one host's heartbeat writer and its path to the shared storage.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/ports/heartbeat.h"
#include "tests/sim/renewer.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

// What one host finds in the slots of the other nodes. Unless they are `shared`, no other node
// finds its own heartbeats.
enum class SimSlots : std::uint8_t {
  shared,
  local,     // nothing: the path is not really shared
  forged,    // new heartbeats that acknowledge its latest ping, written without the key
  replayed,  // the slots that it has read before, again and again
};

class SimHeartbeat final : public Heartbeat {
 public:
  using Post = std::function<void(Event)>;

  SimHeartbeat(SimEnv& env, SimHost& host, SimRenewer& renewer, std::function<Instant()> clock)
      : env_(env), host_(host), renewer_(renewer), clock_(std::move(clock)) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] Heartbeat* connect(Post post);
  void disconnect();
  void power_cut();

  void configure(const ConfigureHeartbeat& request) override;
  void configure_renewer(const ConfigureRenewer& request) override { renewer_.configure(request); }

  // ---- faults ----
  // While the storage is lost, all I/O from this host blocks.
  void set_lost(bool lost) { lost_ = lost; }
  [[nodiscard]] bool lost() const { return lost_; }
  // Sets the duration of each write and read cycle.
  void set_delay(SimTime delay) { delay_ = delay; }
  void set_slots(SimSlots slots) { slots_ = slots; }

 private:
  struct Storage {
    HeartbeatTracker watch;
    std::optional<StorageObserved> reported;
  };
  void tick();
  [[nodiscard]] std::string location(const std::string& name, const std::string& path) const;
  void exchange(Instant begun, const HeartbeatSlot& ours);
  [[nodiscard]] FlatMap<NodeId, HeartbeatSlot> write_and_read(const std::string& path,
                                                              const HeartbeatSlot& ours);
  void report();

  SimEnv& env_;
  SimHost& host_;
  SimRenewer& renewer_;
  const std::function<Instant()> clock_;
  Post post_;
  ConfigureHeartbeat request_;               // survives daemon restarts
  std::map<std::string, Storage> storages_;  // reset for each daemon
  bool ticking_ = false;
  bool io_pending_ = false;
  bool lost_ = false;
  SimTime delay_{0};
  SimSlots slots_ = SimSlots::shared;
  std::deque<FlatMap<NodeId, HeartbeatSlot>> recorded_;  // the latest reads, for SimSlots::replayed
};

}  // namespace clusterd::sim
