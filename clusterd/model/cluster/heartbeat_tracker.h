// Evaluates the heartbeats on one shared storage (R26): which nodes are alive, and whether this
// node can use the storage. The tracker does no I/O; fencing/storage and the simulator poll for it.
//
// A heartbeat proves that a node is alive; its absence proves nothing. One write of a dead node can
// still be in flight, so only a second new heartbeat counts.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/cluster/storage.h"
#include "clusterd/model/cluster/watchdog.h"

namespace clusterd {

inline constexpr Duration kHeartbeatInterval{1000};
// After this time, an unchanged heartbeat is stale, and a storage that does not respond is lost.
inline constexpr Duration kHeartbeatTimeout{10000};

// A heartbeat is also a ping for the watchdog lease of its node (R20).
struct HeartbeatSlot {
  BootId boot;
  std::uint64_t beat = 0;                    // the writer's clock in milliseconds, before the write
  FlatMap<NodeId, ReceivedPing> received{};  // the pings that the writer acknowledges
  bool forged = false;                       // it was not written with the cluster's key

  CLUSTERD_FIELDS(s.boot, s.beat, s.received, s.forged);
  friend bool operator==(const HeartbeatSlot&, const HeartbeatSlot&) = default;
};

enum class PollFailure : std::uint8_t {
  io_error,  // the storage cannot be read or written
  unusable,  // the storage may work, but it cannot be used for heartbeats
};
constexpr PollFailure enum_last(PollFailure) {
  return PollFailure::unusable;
}

class HeartbeatTracker {
 public:
  explicit HeartbeatTracker(Instant now) : last_success_(now) {}

  // Sets the peers to watch. Discards the observations of a peer whose boot or presence changed.
  void watch(const FlatMap<NodeId, WatchedPeer>& others, Instant now);
  // Records a poll that started at `begun`, wrote this node's heartbeat and read `slots`.
  void record_poll(const FlatMap<NodeId, HeartbeatSlot>& slots, Instant begun, Instant now);
  // Records a failed poll and its error text.
  void fail(PollFailure how, std::string problem);
  // Discards all results, because polls were impossible until `now` for a reason other than the
  // storage. Without this, their error would hide a storage that hangs.
  void restart(Instant now);

  // Returns the current result, with an empty `storage` name, or nullopt if there is none yet.
  [[nodiscard]] std::optional<StorageObserved> observation(Instant now) const;

 private:
  struct Watched {
    WatchedPeer peer;
    Instant since;                           // when watching began
    std::optional<std::uint64_t> beat = {};  // the highest counter that was read
    std::uint32_t advances = 0;              // how often the counter has increased
    Instant last_advance = {};
    std::uint64_t floor = 0;  // the highest counter of this boot, also from before `since`
  };

  FlatMap<NodeId, Watched> others_;
  Instant last_success_;
  bool ever_succeeded_ = false;
  PollFailure failure_ = PollFailure::io_error;
  std::string problem_;  // the error of the last poll, if it failed
};

}  // namespace clusterd
