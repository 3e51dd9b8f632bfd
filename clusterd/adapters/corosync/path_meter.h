// PathMeter measures the loss, the delay and the usable packet size of one Corosync link to one
// other node (R37). The two daemons send each other a probe in every round, and each probe reports
// what its sender has received. The meter counts rounds, and reads no clock.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/model/ids.h"

namespace clusterd::corosync {

// Every IPv4 host must accept a packet of this size (RFC 791).
inline constexpr std::uint32_t kSmallestPacket = 576;

// From the best to the worst.
enum class PathGrade : std::uint8_t {
  sound,
  narrow,    // it drops large packets, but works with a lower MTU
  unusable,  // it loses or delays packets, or drops even those of kSmallestPacket bytes
};

struct PathQuality {
  std::uint8_t loss = 0;  // percent
  bool lossy = false;     // stays set until the link has lost nothing for 128 rounds
  bool losing = false;    // it has lost a packet just now
  // Set if packets of the interface's MTU are dropped: the largest size that arrives, or 0.
  std::optional<std::uint32_t> size_limit{};

  // Returns whether the link drops packets at this moment, and not only by its history.
  [[nodiscard]] bool is_failing() const;
  CLUSTERD_FIELDS(s.loss, s.lossy, s.losing, s.size_limit);
};

// Adds the delay, which no probe reports, because both ends measure the same round trip.
struct PathResult : PathQuality {
  bool slow = false;      // stays set until the link has not been delaying for 128 rounds
  bool delaying = false;  // it has delayed the latest 12 confirmations

  [[nodiscard]] PathGrade grade() const;
};

// Maps each node that must stay out of the ring to a remaining node that it cannot reach.
using Exclusions = FlatMap<NodeId, NodeId>;

// What a node has measured to the others. A node that does not respond is neither usable nor
// unusable.
struct Reachability {
  FlatSet<NodeId> usable;      // by at least one link
  FlatSet<NodeId> unusable;    // by all links on which it responds
  bool votes = false;          // the node's Corosync is running, and may use its links
  FlatSet<NodeId> unsteady{};  // usable, but no link is steady; see PathMeter::is_steady()
  FlatSet<NodeId> severed{};   // neither the probes nor knet pass on any link
  Exclusions excluded{};
  std::uint32_t vms = 0;       // see RingFacts
  bool isolated = false;       // the node has left the ring because it is excluded
  bool has_only_copy = false;  // see RingFacts

  CLUSTERD_FIELDS(s.usable, s.unusable, s.votes, s.unsteady, s.severed, s.excluded, s.vms,
                  s.isolated, s.has_only_copy);
};

struct LinkProbe {
  NodeId from;
  NodeId to;
  std::uint8_t link = 0;
  std::uint64_t session = 0;  // random; identifies one run of the sender's daemon
  std::uint64_t round = 0;
  std::uint32_t size = 0;  // if not 0, the probe is padded to an IP packet of this many bytes
  // The newest probe that the sender has received, and the largest of the recent ones.
  std::uint64_t echo_session = 0;
  std::uint64_t echo_round = 0;
  std::optional<std::uint32_t> echo_size{};  // unknown while the sender's host drops probes
  PathQuality quality{};                     // as far as the sender has measured it
  Reachability reachability{};

  CLUSTERD_FIELDS(s.from, s.to, s.link, s.session, s.round, s.size, s.echo_session, s.echo_round,
                  s.echo_size, s.quality, s.reachability);
};

class PathMeter {
 public:
  // `session` is not 0.
  explicit PathMeter(std::uint64_t session) : session_(session) {}

  // Begins a round, and returns its probes without the addresses and the reachability. `mtu` is the
  // size of the largest IP packet that the link should carry.
  [[nodiscard]] std::vector<LinkProbe> next_round(std::uint32_t mtu);
  // Takes an authenticated probe of the other node. Returns true if it is the newest one, and
  // echoes a recent probe of this daemon. Anything else may be a replay.
  bool receive(const LinkProbe& probe);
  // Call this if this host itself has dropped probes. For some rounds, a missing probe then counts
  // neither as loss nor as a limit of the size.
  void excuse_drops();

  // Returns whether probes have recently passed in both directions.
  [[nodiscard]] bool responds() const;
  // Returns the rounds since the newest probe that the other node has confirmed.
  [[nodiscard]] std::uint64_t unconfirmed_rounds() const { return round_ - echoed_round_; }
  // Returns whether the link has stopped passing probes in at least one direction. This is an early
  // sign, which a busy daemon also causes.
  [[nodiscard]] bool is_silent() const;
  // Returns whether no recent probe was lost or late, in either direction.
  [[nodiscard]] bool is_steady() const;
  // Returns the worse of both directions. While the link does not respond, the last result remains.
  [[nodiscard]] PathResult quality() const;

 private:
  void count_gap(std::uint64_t lost);
  void time_echo();
  void take_echo(std::optional<std::uint32_t> size);

  std::uint64_t session_;
  std::uint64_t round_ = 0;
  std::uint32_t mtu_ = 0;
  std::optional<std::uint64_t> responded_in_;  // the round
  std::uint64_t excused_until_ = 0;
  std::uint64_t delayed_in_ = 0;  // the latest round in which a confirmation was overdue
  PathResult own_;                // the loss of incoming packets, and the size of outgoing ones
  PathQuality theirs_;

  // What has arrived.
  std::uint64_t their_session_ = 0;
  std::uint64_t their_round_ = 0;
  std::deque<std::uint8_t> gaps_;                // lost before each probe, the newest first
  FlatMap<std::uint32_t, std::uint64_t> sizes_;  // the last round in which each size arrived

  // What the other node has received.
  std::uint64_t echoed_round_ = 0;
  std::uint64_t late_echoes_ = 0;           // consecutive
  std::uint64_t slow_until_ = 0;            // the round
  std::deque<std::uint32_t> small_echoes_;  // the latest consecutive ones below mtu_
  std::uint32_t full_echoes_ = 0;           // consecutive
};

}  // namespace clusterd::corosync
