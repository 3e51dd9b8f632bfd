// BridgeProbe decides whether this node reaches the other members through one guest bridge.
//
// Each daemon broadcasts its own time, and echoes the latest time that it has received from each
// other daemon. A recent echo proves contact in both directions, and a replayed frame proves
// nothing new. The caller authenticates the frames.
//
// Contact with any one member is enough. Two islands therefore report nothing, because neither can
// know which of them has the outside network. Two nodes that are cut apart both report the fault.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct BridgeFrame {
  Incarnation sender;
  std::int64_t sent_ms = 0;  // on the sender's clock
  bool overloaded = false;   // the sender has dropped frames, so its echoes may be outdated
  std::map<Incarnation, std::int64_t> echoes;

  CLUSTERD_FIELDS(s.sender, s.sent_ms, s.overloaded, s.echoes);
};

class BridgeProbe {
 public:
  static constexpr Duration kInterval{1000};

  // What the daemon knows in one round.
  struct Round {
    Instant now;
    std::set<Incarnation> peers{};    // the other synced members
    std::set<Incarnation> excused{};  // the peers that are known to be unable to respond
    bool current = true;              // false: `peers` is from an outdated view
    Duration detection{0};            // the time that Corosync needs to detect a dead node
    bool overloaded = false;          // frames were dropped since the last round
  };

  explicit BridgeProbe(Incarnation self) : self_(self) {}

  // Takes an authentic frame. Ignores it unless it is the newest one of a peer of the last round.
  void receive(const BridgeFrame& frame, Instant now);
  // Updates has_fault(), and returns the frame to broadcast. Call it once in each kInterval.
  [[nodiscard]] BridgeFrame advance(const Round& round);
  // Returns whether contact is overdue. Until then, Round::excused may be left empty.
  [[nodiscard]] bool is_quiet(Instant now) const;
  [[nodiscard]] bool has_fault() const { return fault_; }

 private:
  struct Peer {
    Instant expected_since;
    std::int64_t sent_ms = 0;  // of its newest frame; 0 if there was none
  };

  Incarnation self_;
  std::map<Incarnation, Peer> peers_;
  Instant last_round_;
  Instant contact_;      // when this node sent the newest frame that was echoed
  Instant blind_until_;  // silence before this time proves nothing
  bool fault_ = false;
};

// Returns the nodes whose readiness checks have found that they lack the bridge, or that it has no
// uplink. The state does not name the bridge of a libvirt network, so any such network without an
// uplink counts. Takes time linear in the number of VMs.
[[nodiscard]] std::set<NodeId> nodes_off_bridge(const ClusterState& state,
                                                const std::string& bridge);

}  // namespace clusterd
