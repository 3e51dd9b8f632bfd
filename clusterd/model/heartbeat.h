// What heartbeats on one shared storage tell (protocol R26): who lives, and whether this host can
// use the storage. Pure: looks and the time go in, a verdict comes out; fencing/storage and the
// simulator do the looking.
//
// It proves life, never death. Of the writes of a host that died at most one can still be on its
// way, so one new heartbeat may be a dead host's; a second one is not.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/model/event.h"

namespace clusterd {

inline constexpr Duration kHeartbeatInterval{1000};
// A heartbeat that stands still for so long says nothing more of its host; a storage that answers
// nothing for so long counts as lost by this one.
inline constexpr Duration kHeartbeatPatience{10000};

struct Heart {
  BootId boot;
  std::uint64_t beat = 0;  // ascending within one boot

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.beat);
  }
  friend bool operator==(const Heart&, const Heart&) = default;
};

enum class LookFailure : std::uint8_t {
  silent,  // the storage cannot be read or written
  unfit,   // it can, or nobody knows; heartbeats cannot be written there
};
constexpr LookFailure enum_last(LookFailure) {
  return LookFailure::unfit;
}

class StorageWatch {
 public:
  explicit StorageWatch(Instant now) : answered_(now) {}

  // Whom to look for from now on. What was seen of a host counts no more once its boot or its
  // presence is another one.
  void watch(const FlatMap<NodeId, WatchedHost>& others, Instant now);
  // A look that began at `begun` has written our own heartbeat and found these.
  void see(const FlatMap<NodeId, Heart>& hearts, Instant begun, Instant now);
  void fail(LookFailure how, std::string problem);

  // nullopt: too early to tell. `storage` stays empty.
  [[nodiscard]] std::optional<StorageSeen> verdict(Instant now) const;

 private:
  struct Watched {
    WatchedHost host;
    Instant since;  // of this look-out
    std::uint64_t beat = 0;
    bool found = false;       // `beat` is known
    std::uint32_t beats = 0;  // new ones since then
    Instant last;             // ... the last of them
  };
  void begin(Watched& watched, Instant now) const;

  FlatMap<NodeId, Watched> others_;
  Instant answered_;  // last
  bool ever_ = false;
  LookFailure failure_ = LookFailure::silent;
  std::string problem_;  // of the last look; empty: it succeeded, or there was none
};

}  // namespace clusterd
