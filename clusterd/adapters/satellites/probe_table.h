// ProbeTable decides from the echoes of a voter's probes which satellites respond (R41).
//
// It counts the ticks at which probes were sent, and reads no clock. A voter that stalls sends
// none, and therefore suspects no satellite for its own delay.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/cluster/satellite.h"

namespace clusterd::satellites {

// An address at which a satellite does not reply, although it responds in another way.
struct SilentAddress {
  NodeId satellite;
  std::string address;

  friend bool operator==(const SilentAddress&, const SilentAddress&) = default;
};

class ProbeTable {
 public:
  static constexpr Duration kTick = kSatelliteProbeInterval;
  // The first unanswered probe is then kSuspicionDelay old.
  static constexpr std::uint64_t kTicksToSilence = kSuspicionDelay / kTick + 1;
  static constexpr std::uint64_t kTicksToAlarm = 50;
  // An echo of an older round has been held back, and proves nothing about the present.
  static constexpr std::uint64_t kMaxEchoAge = kSatelliteTimeout / kTick;

  // Both begin a round, whose probes the caller must then send. Ticks are at least kTick apart.
  void request(const ProbeSatellites& request);
  void tick();

  [[nodiscard]] std::uint64_t round() const { return round_; }
  [[nodiscard]] const FlatMap<NodeId, std::vector<std::string>>& addresses() const {
    return request_.addresses;
  }
  // Returns whether the beacon has missed the last tick, so that the link should carry a probe too.
  [[nodiscard]] bool needs_link_probe(NodeId satellite) const;

  // `address` is an index, or nullopt for the link. Ignores an echo that is repeated or invalid.
  void on_echo(NodeId satellite, std::optional<std::size_t> address, std::uint64_t round);

  // Returns the result if it has changed, or if none was taken since the request. There is none
  // while a satellite is not silent yet, and has echoed no probe of that request.
  [[nodiscard]] std::optional<SatellitesProbed> take_result();
  [[nodiscard]] std::vector<SilentAddress> silent_addresses() const;

 private:
  struct Path {
    std::uint64_t round = 0;   // of the newest echo
    std::uint64_t missed = 0;  // the ticks since it has arrived
  };
  struct Target {
    Path any;
    std::uint64_t missed_by_beacon = 0;
    std::vector<Path> addresses;

    [[nodiscard]] bool is_silent() const { return any.missed >= kTicksToSilence; }
  };

  ProbeSatellites request_;
  std::uint64_t round_ = 0;
  std::uint64_t requested_in_ = 0;  // a round; 0 before the first request
  std::map<NodeId, Target> targets_;
  std::optional<SatellitesProbed> taken_;
};

}  // namespace clusterd::satellites
