#include "clusterd/model/cluster/lease_renewer.h"

#include <algorithm>
#include <vector>

namespace clusterd {

std::size_t required_peers(std::size_t nodes) {
  return nodes == 0 ? 0 : (nodes - 1) / 2;
}

std::optional<Instant> acknowledged_by_half(const FlatMap<NodeId, std::uint64_t>& acknowledged,
                                            const FlatMap<NodeId, std::uint32_t>& votes,
                                            std::size_t nodes) {
  std::vector<std::uint64_t> others;
  others.reserve(acknowledged.size());
  for (const auto& [id, newest] : acknowledged) {
    if (votes.contains(id)) others.push_back(newest);
  }
  const std::size_t needed = required_peers(nodes);
  if (needed == 0 || others.size() < needed) return std::nullopt;
  std::sort(others.rbegin(), others.rend());
  return Instant(Duration(others[needed - 1]));
}

std::optional<std::uint64_t> acknowledged_ping(const FlatMap<NodeId, ReceivedPing>& received,
                                               const NodeBoot& self, std::uint64_t latest) {
  const auto ours = received.find(self.node);
  if (ours == received.end() || ours->second.boot != self.boot || ours->second.sent > latest) {
    return std::nullopt;
  }
  return ours->second.sent;
}

void LeaseRenewer::configure(const ConfigureRenewer& request) {
  const bool same_boot = request.self == request_.self;
  if (!same_boot) on_network_ = on_storage_ = on_any_path_ = Acknowledged{};
  const Duration lease = request.lease == Duration(0) && same_boot ? request_.lease : request.lease;
  request_ = request;
  request_.lease = lease;
  erase_if(accepted_, [&](const auto& ping) { return !request.boots.contains(ping.first); });
}

void LeaseRenewer::receive(LeasePath path, NodeId sender, const HeartbeatSlot& ping, Instant now) {
  if (ping.forged) return;
  if (!is_active() || sender == request_.self.node || !request_.votes.contains(sender)) return;
  accept_ping(path, sender, ping, now);
  // The lease runs from the ping, so a late or replayed acknowledgement gains nothing.
  const auto latest = static_cast<std::uint64_t>(now.time_since_epoch().count());
  const auto sent = acknowledged_ping(ping.received, request_.self, latest);
  if (!sent) return;
  for (Acknowledged* by :
       {path == LeasePath::network ? &on_network_ : &on_storage_, &on_any_path_}) {
    std::uint64_t& newest = (*by)[sender];
    newest = std::max(newest, *sent);
  }
}

void LeaseRenewer::accept_ping(LeasePath path, NodeId sender, const HeartbeatSlot& ping,
                               Instant now) {
  const auto boot = request_.boots.find(sender);
  if (boot == request_.boots.end() || boot->second != ping.boot) return;
  Peer& peer = peers_[sender];
  if (peer.newest.boot != ping.boot) peer = Peer{{ping.boot, 0}};
  // The slot of a dead node is read again and again, and must not restart the wait for it.
  if (ping.beat <= peer.newest.sent) return;
  peer.newest.sent = ping.beat;
  if (request_.refused.contains(sender)) return;
  if (path == LeasePath::network) {
    peer.on_network_at = now;
  } else if (peer.on_network_at && now < *peer.on_network_at + request_.storage_delay) {
    return;
  }
  accepted_[sender] = peer.newest;
  accepted_at_[sender] = now;
}

Instant LeaseRenewer::lease_end(const Acknowledged& acknowledged) const {
  if (!is_active() || !request_.renews || request_.lease == Duration(0)) return {};
  const auto sent = acknowledged_by_half(acknowledged, request_.votes, request_.nodes);
  return sent ? *sent + request_.lease : Instant{};
}

// A path works while it would keep the lease by itself.
RenewerReported LeaseRenewer::report(Instant now) const {
  const LeasePaths paths{now < lease_end(on_network_), now < lease_end(on_storage_)};
  return {request_.serial, until(), started_, accepted_at_, paths};
}

}  // namespace clusterd
