#include "clusterd/engine/cluster/watchdog/lease.h"

#include <algorithm>

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/lease_renewer.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd {
namespace {

bool is_reliable(const ClusterState& state, const WatchdogStatus& watchdog) {
  return watchdog.unsafe.empty() || state.config.cluster.watchdog.allow_unsafe;
}

// Returns whether any `count` members overlap every set of peers that could renew the node's lease.
// Nodes may have been added or removed since the node last counted them, so the total is the
// largest known count.
bool prevents_renewal(const ClusterState& state, NodeId node, std::size_t count) {
  const std::size_t theirs = state.nodes.at(node).watchdog->nodes;
  const std::size_t nodes = std::max(voter_count(state), theirs);
  return count + required_peers(theirs) > nodes - 1;
}

// A host announces its shutdown first, and its daemon may then exit too early to log Leave.
bool is_leaving(const NodeState& node) {
  return node.clean_shutdown || is_shutting_down(node);
}

bool is_staying(const ClusterState& state, NodeId id) {
  return synced_voter(state, id) != nullptr && !is_leaving(state.nodes.at(id));
}

// Returns whether the cluster has a quorum node, and one more loss would end the leases of all
// other nodes. Two hosts must not depend on a small machine to stay up (R20).
bool would_reset_survivors(const ClusterState& state) {
  // A renewer outlives its daemon, but then ignores every host that has rebooted since.
  const std::size_t renewing = state.view.voters.size();
  const bool has_quorum_node = std::ranges::any_of(state.nodes, [&](const auto& node) {
    // The report covers the time until the role is declared. A disarm needs no proof.
    return state.view.votes.contains(node.first) &&
           (is_quorum_node(state, node.first) || node.second.facts.no_hypervisor);
  });
  return has_quorum_node && 2 * renewing < voter_count(state) + 2;
}

// Returns whether the node is to stay unarmed for now. Two members cannot confirm each other's
// death, and the loss of one would reset the other.
bool awaits_third_member(const ClusterState& state, NodeId node) {
  return state.config.cluster.on_quorum_loss == OnQuorumLoss::automatic &&
         state.view.voters.size() < 3 && !may_be_armed(state.nodes.at(node));
}

}  // namespace

void LeaseTracker::receive(NodeId sender, const Ping& ping, const NodeBoot& self, Instant now) {
  const auto before = peers.find(sender);
  const bool known = before != peers.end() && before->second.boot == ping.boot;
  peers[sender] = PingSource{ping.boot, ping.sent, now, true, known ? before->second.first : now};
  const auto ours = acknowledged_ping(ping.received, self, sent);
  if (!ours) return;
  std::uint64_t& newest = acknowledged[sender];
  newest = std::max(newest, *ours);
}

void LeaseTracker::advance_clock(Instant now) {
  for (auto& [id, peer] : peers) {
    if (!peer.provisional || now <= peer.at) continue;
    peer.at = now;
    peer.provisional = false;
  }
}

std::optional<Instant> LeaseTracker::renewed(const FlatMap<NodeId, std::uint32_t>& votes) const {
  return acknowledged_by_half(acknowledged, votes, nodes);
}

std::optional<Instant> LeaseTracker::silent_since(const NodeBoot& host, Instant started) const {
  const auto last = peers.find(host.node);
  if (last == peers.end()) return started;
  if (last->second.boot != host.boot) return std::max(started, last->second.first);
  if (last->second.provisional) return std::nullopt;
  return last->second.at;
}

bool self_fences(const ClusterState& state, NodeId node) {
  if (is_satellite(state, node)) return false;
  const OnQuorumLoss policy = state.config.cluster.on_quorum_loss;
  if (policy != OnQuorumLoss::automatic) return policy == OnQuorumLoss::self_fence;
  const WatchdogFacts& facts = state.nodes.at(node).facts.watchdog;
  return (facts.chosen || facts.automatic) && state.view.votes.contains(node) &&
         state.view.votes.size() >= 3;
}

bool self_fences(const ClusterState& state) {
  return state.config.cluster.on_quorum_loss == OnQuorumLoss::self_fence ||
         std::ranges::any_of(state.nodes,
                             [&](const auto& node) { return self_fences(state, node.first); });
}

bool needs_second_path(const ClusterState& state, NodeId node) {
  return state.config.cluster.on_quorum_loss == OnQuorumLoss::automatic &&
         state.nodes.at(node).facts.watchdog.automatic;
}

bool may_be_armed(const NodeState& node) {
  return node.watchdog && node.watchdog->armed && node.watchdog->boot == node.boot &&
         !node.dead.contains(node.boot);
}

// Nodes that are still armed after a configuration change need acknowledgements too, also those
// that are isolated or have no daemon.
std::optional<Duration> cluster_ping_interval(const ClusterState& state) {
  std::optional<Duration> lease;
  if (self_fences(state)) lease = state.config.cluster.watchdog.lease;
  for (const auto& [id, node] : state.nodes) {
    if (!may_be_armed(node)) continue;
    lease = std::min(lease.value_or(node.watchdog->lease), node.watchdog->lease);
  }
  return lease ? std::optional(ping_interval(*lease)) : std::nullopt;
}

bool needs_watchdog(const ClusterState& state, NodeId node) {
  if (!self_fences(state, node) || !state.is_armed() || !state.is_accepted()) return false;
  if (node_declaration(state, node) == nullptr || state.vms.empty()) return false;
  if (would_reset_survivors(state) || awaits_third_member(state, node)) return false;
  const bool takes_vms =
      !state.nodes.at(node).maintenance && !state.shut_down && !is_quorum_node(state, node);
  return takes_vms || !state.vms.on(node).empty();
}

bool has_staying_majority(const ClusterState& state) {
  const auto staying = std::ranges::count_if(
      state.view.votes, [&](const auto& node) { return is_staying(state, node.first); });
  return 2 * static_cast<std::size_t>(staying) > voter_count(state);
}

bool has_leaving_member(const ClusterState& state) {
  return std::ranges::any_of(state.view.voters, [&](const auto& member) {
    return is_leaving(state.nodes.at(member.first));
  });
}

bool are_last_watchdogs_closing(const ClusterState& state) {
  if (has_staying_majority(state) || !synced_node_majority(state)) return false;
  return std::ranges::any_of(state.nodes, [&](const auto& entry) {
    const auto& [id, node] = entry;
    return synced_member(state, id) != nullptr && !node.clean_shutdown && node.watchdog &&
           node.watchdog->boot == node.boot && node.watchdog->in_use;
  });
}

std::optional<Notice> watchdog_failure(const NodeState& node) {
  const std::optional<Notice>& failure = node.proofs.watchdog.failure;
  if (!failure || failure == notice::watchdog_did_not_fire) return failure;
  return notice::watchdog_failed_drill();
}

bool has_trusted_watchdog(const ClusterState& state, const NodeState& node) {
  const auto& watchdog = node.watchdog;
  return watchdog && watchdog->armed && watchdog->boot == node.boot &&
         is_reliable(state, *watchdog) && !node.proofs.watchdog.failure;
}

Notice daemon_loss_outlook(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  const bool armed = node.watchdog && node.watchdog->armed && node.watchdog->boot == node.boot;
  const bool resets = armed && node.watchdog->paths == LeasePaths{};
  return resets ? notice::watchdog_resets_without_daemon(node.watchdog->lease)
                : notice::vms_run_unmonitored();
}

Duration watchdog_expiry_wait(const ClusterState& state, const WatchdogStatus& watchdog) {
  const Duration shortest = shortest_wait(watchdog.lease, watchdog.timeout);
  return std::max(shortest, state.config.cluster.watchdog.wait.value_or(shortest));
}

std::optional<Notice> watchdog_fencing_blocker(const ClusterState& state, const NodeBoot& host) {
  const std::string name = node_name(state, host.node);
  const auto found = state.nodes.find(host.node);
  if (found == state.nodes.end()) return unknown_node_notice(state, name);
  const NodeState& node = found->second;
  if (in_view(state, host) || state.view.daemon_down.contains(host.node)) {
    return notice::fence_target_in_ring(name);
  }
  if (!node.loss || node.loss->boot != host.boot) return notice::fence_target_not_lost(name);
  const auto& watchdog = node.watchdog;
  if (!watchdog || watchdog->boot != host.boot || !watchdog->armed) {
    return notice::watchdog_not_armed(name);
  }
  // The watchdog stops while a host is suspended (Linux, drivers/watchdog/iTCO_wdt.c).
  if (node.facts.may_sleep) return notice::watchdog_may_be_suspended(name);
  if (!is_reliable(state, *watchdog)) return notice::watchdog_unsafe(watchdog->unsafe);
  return watchdog_failure(node);
}

bool is_watchdog_expiry_confirmed(const ClusterState& state, NodeId node) {
  // A storage heartbeat shows that the watchdog has failed to reset the node.
  if (sign_of_life(state, node)) return false;
  const FlatSet<NodeId>& by = state.nodes.at(node).loss->watchdog_expired_on;
  const auto count = std::count_if(by.begin(), by.end(),
                                   [&](NodeId id) { return synced_member(state, id) != nullptr; });
  return prevents_renewal(state, node, static_cast<std::size_t>(count));
}

bool can_confirm_by_watchdog(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  if (!has_trusted_watchdog(state, node) || node.facts.may_sleep) return false;
  const auto count = std::ranges::count_if(state.view.voters, [&](const auto& member) {
    return member.first != id && member.second.phase == MemberPhase::synced;
  });
  return prevents_renewal(state, id, static_cast<std::size_t>(count));
}

std::optional<Notice> describe_watchdog_wait(const ClusterState& state, NodeId id,
                                             ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  if (!node.loss || watchdog_fencing_blocker(state, {id, node.loss->boot})) return {};
  const ClusterTime due = node.loss->since + watchdog_expiry_wait(state, *node.watchdog);
  if (due <= now) return notice::watchdog_wait_for_majority();
  return notice::watchdog_wait_remaining(std::chrono::seconds((due - now).count() / 1000 + 1));
}

}  // namespace clusterd
