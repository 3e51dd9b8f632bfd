// Lease: until when this host may live by the others' word, and for how long a silent host has had
// none from here (protocol R20). Trackers and questions without a clock; controller_lease.cc acts.
//
// A host with an armed watchdog renews its lease by pings that half of the nodes have heard, itself
// included, from the moment each was sent. It counts as dead when more than half say that they have
// heard none for as long as the watchdog may take. Those two have a node in common: no even split
// and no second loss makes hosts reset themselves for nothing (docs/decisions/0016).
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/model/event.h"
#include "clusterd/model/state.h"

namespace clusterd {

// A host whose pings arrive here.
struct HeardHost {
  BootId boot;
  std::uint64_t sent = 0;  // the last ping, as its sender counts time
  // Not before its delivery: a batch of deliveries shares one look at the clock, so that the next
  // look counts.
  Instant at;
  bool fresh = false;  // ... which is still to come
  Instant first;       // of this boot: until then another one may have been heard

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.boot, s.sent, s.at, s.fresh, s.first);
  }
};

struct LeaseTracker {
  FlatMap<NodeId, HeardHost> heard;
  FlatMap<NodeId, std::uint64_t> answered;   // the newest ping of this host that each has heard
  std::uint64_t sent = 0;                    // the newest one
  Instant next_ping;
  WatchdogChanged dog;  // as the port told last
  Duration length{0};   // of the lease in use
  Duration timeout{0};  // wanted of the hardware
  Instant until;        // given to the watchdog
  bool wanted = false;  // it is to be armed
  bool closes = false;  // it was told to close, and has not answered
  std::uint64_t serial = 0;  // of the last word about it that was sent; 0: none
  std::uint32_t nodes = 0;  // half of which keep this host alive
  bool warned = false;  // that it is running out

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.heard, s.answered, s.sent, s.next_ping, s.dog, s.length, s.timeout, s.until, s.wanted,
      s.closes, s.serial, s.nodes, s.warned);
  }

  void hear(NodeId sender, const Ping& ping, const Host& self, Instant now);
  void look_at_clock(Instant now);
  // When the newest ping was sent that half of the `nodes` have heard, this host included. Only who
  // has a vote counts; an arbiter has no word here.
  [[nodiscard]] std::optional<Instant> renewed(const FlatMap<NodeId, std::uint32_t>& votes) const;
  // Since when no ping of this boot was heard here; nullopt: one came just now. `started`: when
  // this daemon did, as it cannot speak for those before it.
  [[nodiscard]] std::optional<Instant> silent_since(const Host& host, Instant started) const;
};

// The configuration wants hosts to reset themselves when they lose the others.
[[nodiscard]] bool self_fences(const ClusterState& state);
// Between two pings; nullopt: nobody has a lease, nobody pings.
[[nodiscard]] std::optional<Duration> ping_every(const ClusterState& state);
// There is something on this node, or may be at any time, that its watchdog protects.
[[nodiscard]] bool is_guarded(const ClusterState& state, NodeId node);
// Why this watchdog does not prove a death although it is armed; empty: it does.
[[nodiscard]] std::string distrust(const ClusterState& state, const WatchdogWord& word);
// It is armed, of the boot that the node has now, and proves its death.
[[nodiscard]] bool proves_death(const ClusterState& state, const NodeState& node);
// What becomes of the VMs of a host whose daemon is silent: "its VMs run on unwatched", or that its
// watchdog will reset it.
[[nodiscard]] std::string without_daemon(const ClusterState& state, NodeId node);
// How long a member waits for it.
[[nodiscard]] Duration outlast_wait(const ClusterState& state, const WatchdogWord& word);
// Why silence proves nothing about this host; empty: it will prove its death.
[[nodiscard]] std::string no_lease(const ClusterState& state, const Host& host);
// So many have outlasted it that nobody is left to keep it alive. Precondition: the node has a loss
// and a watchdog.
[[nodiscard]] bool is_outlasted(const ClusterState& state, NodeId node);
// "its watchdog resets it: proven dead in 12 s"; empty: it has none that counts.
[[nodiscard]] std::string watchdog_wait(const ClusterState& state, NodeId node, ClusterTime now);

}  // namespace clusterd
