#include "clusterd/runtime/bridge_probe.h"

#include <algorithm>
#include <iterator>

#include "clusterd/engine/vm/readiness/needs.h"

namespace clusterd {
namespace {

// A frame and its echo each wait for up to one round.
constexpr Duration kEchoOverdue = 4 * BridgeProbe::kInterval;
// A peer whose daemon hangs remains a member until systemd ends it after 8 s (WatchdogSec).
constexpr Duration kMinBridgeSilence{12'000};
constexpr std::size_t kMaxEchoes = 64;  // keeps a frame below 1,500 bytes

}  // namespace

void BridgeProbe::receive(const BridgeFrame& frame, Instant now) {
  const auto peer = peers_.find(frame.sender);
  if (peer == peers_.end() || frame.sent_ms <= peer->second.sent_ms) return;
  peer->second.sent_ms = frame.sent_ms;
  if (frame.overloaded) blind_until_ = now;
  const auto echo = frame.echoes.find(self_);
  if (echo != frame.echoes.end()) contact_ = std::max(contact_, Instant(Duration(echo->second)));
}

BridgeFrame BridgeProbe::advance(const Round& round) {
  const Instant now = round.now;
  if (round.overloaded || !round.current || now - last_round_ > kEchoOverdue) blind_until_ = now;
  last_round_ = now;
  // A dead peer must have left the view before its silence counts.
  const Duration timeout = std::max(kMinBridgeSilence, round.detection + kEchoOverdue);
  std::erase_if(peers_, [&](const auto& peer) { return !round.peers.contains(peer.first); });
  BridgeFrame frame{self_, now.time_since_epoch().count(), round.overloaded, {}};
  bool expects_contact = false;
  for (const Incarnation id : round.peers) {
    Peer& peer = peers_.try_emplace(id, Peer{now}).first->second;
    if (round.excused.contains(id)) peer.expected_since = now;
    expects_contact = expects_contact || now - peer.expected_since >= timeout;
    if (peer.sent_ms != 0) frame.echoes[id] = peer.sent_ms;
  }
  // Each daemon keeps the peers that follow it in a circle, so that every peer is echoed by some.
  while (frame.echoes.size() > kMaxEchoes) {
    const auto next = frame.echoes.upper_bound(self_);
    frame.echoes.erase(std::prev(next == frame.echoes.begin() ? frame.echoes.end() : next));
  }
  // Blindness neither begins nor ends a fault.
  const Instant silent_since = fault_ ? contact_ : std::max(contact_, blind_until_);
  fault_ = expects_contact && now - silent_since >= timeout;
  return frame;
}

bool BridgeProbe::is_quiet(Instant now) const {
  return now - contact_ > kEchoOverdue;
}

std::set<NodeId> nodes_off_bridge(const ClusterState& state, const std::string& bridge) {
  std::set<NodeId> nodes;
  std::map<Digest, Need> known;
  for (const auto& [id, vm] : state.vms) {
    for (const auto& [unready, problems] : vm.readiness.unready.groups()) {
      for (const NeedProblem& problem : problems) {
        const bool is_down = problem.cause == CheckCause::no_uplink;
        if (!is_down && problem.cause != CheckCause::missing) continue;
        if (!known.contains(problem.need)) known.merge(needs_of(state, vm));
        const Need& need = known[problem.need];
        if (need.name == bridge || (is_down && need.kind == NeedKind::network)) {
          for (const NodeId node : unready) nodes.insert(node);
        }
      }
    }
  }
  return nodes;
}

}  // namespace clusterd
