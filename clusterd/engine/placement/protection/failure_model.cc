#include "clusterd/engine/placement/protection/failure_model.h"

#include <algorithm>
#include <tuple>

#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/protection/protection.h"

namespace clusterd {
namespace {

// Returns the votes that the node reported. If it has no daemon or has not reported yet, returns
// those of the active view, with Corosync's default rule: more than half of all votes.
VoteStatus votes_of(const ClusterState& state, NodeId id) {
  const VoteStatus& reported = state.nodes.at(id).facts.votes;
  if (reported.quorum != 0 && synced_member(state, id) != nullptr) return reported;
  VoteStatus status{.device_votes = state.view.device_votes};
  std::uint32_t all = state.view.device_votes;
  for (const auto& [node, votes] : state.view.votes) {
    all += votes;
    if (node == id) status.votes = votes;
  }
  status.quorum = all / 2 + 1;
  return status;
}

// A fence that has failed, or that waits for an operator, is not expected to succeed.
bool is_fence_stalled(const ClusterState& state, NodeId id) {
  const auto& loss = state.nodes.at(id).loss;
  return is_replaced(state, id) || (loss && (loss->manual == ManualFence::cancelled ||
                                             loss->ambiguous || loss->last_failure));
}

void confirm_dead(ClusterState& state, NodeId id, DeathCause cause) {
  NodeState& node = state.nodes.at(id);
  node.dead[node.boot] = Death{cause, state.time, {}, {}};
  node.loss.reset();
}

bool is_restricted(ClusterState& state) {
  update_authority(state);
  return state.view.authority == Authority::restricted;
}

}  // namespace

FailureModel::FailureModel(const ClusterState& state, ClusterTime now, bool quorate,
                           HostFailure failure)
    : quorate_(quorate) {
  reduced_.time = now;
  reduced_.view = state.view;
  reduced_.untrusted_after = state.untrusted_after;
  reduced_.disarm = state.disarm;
  reduced_.config.cluster = state.config.cluster;
  reduced_.satellites.nodes = state.satellites.nodes;
  reduced_.satellites.removed = state.satellites.removed;
  for (const auto& [name, declaration] : state.config.nodes) reduced_.config.nodes[name];
  for (const auto& [id, node] : state.nodes) add_node(state, id, failure);
  for (const auto& [host, count] : state.vms.holders()) {
    Node& node = nodes_[host.node];
    node.holds_vms = true;
    for (const auto& [id, vm] : state.vms.on(host.node)) {
      node.protects = node.protects || should_run(vm);
      if (node.protects) break;
    }
  }
}

void FailureModel::add_node(const ClusterState& state, NodeId id, HostFailure failure) {
  const NodeState& known = state.nodes.at(id);
  NodeState& copy = reduced_.nodes[id];
  copy.name = known.name;
  copy.boot = known.boot;
  copy.dead = known.dead;
  copy.clean_shutdown = known.clean_shutdown;
  copy.maintenance = known.maintenance;
  copy.watchdog = known.watchdog;
  if (known.loss) copy.loss = known.loss;

  Node& node = nodes_[id];
  node.votes = votes_of(state, id);
  node.in_ring = member_of(state, id) != nullptr || state.view.daemon_down.contains(id);
  node.acts = synced_member(state, id) != nullptr && !known.facts.no_quorum;
  node.takes_vms = node.acts && !known.maintenance && node_declaration(state, id) != nullptr &&
                   !is_quorum_node(state, id);
  node.by_watchdog = !known.facts.may_sleep && has_trusted_watchdog(state, known);
  if (known.watchdog && known.watchdog->armed && known.watchdog->boot == known.boot) {
    node.lease_nodes = known.watchdog->nodes;
  }
  node.by_device =
      !is_fence_stalled(state, id) && can_fence_by_device(state, id, std::nullopt, failure);
  if (!node.by_device) return;
  for (const auto& [name, device] : known.device_status) {
    for (const auto& [executor, error] : device.unreachable_from) {
      if (!can_fence_by_device(state, id, executor, failure)) node.cannot_fence.insert(executor);
    }
  }
}

void FailureModel::remove_nodes(ClusterState& after, const FlatSet<NodeId>& down) const {
  for (const NodeId id : down) {
    const auto found = after.nodes.find(id);
    if (found == after.nodes.end()) continue;
    NodeState& node = found->second;
    after.view.remove(id);
    if (is_satellite(after, id)) after.satellites.nodes.at(id).suspect = true;
    // A drained, empty node that was shut down cleanly is never declared lost (is_fully_drained).
    const bool at_rest = node.clean_shutdown && node.maintenance && !nodes_.at(id).holds_vms;
    if (node.loss || at_rest || node.dead.contains(node.boot)) continue;
    node.clean_shutdown.reset();
    node.loss.emplace();
    node.loss->boot = node.boot;
    node.loss->since = after.time;
  }
}

// Each node has its own connection to the quorum device, so each survivor is evaluated by itself.
// Sources: votequorum(5), and corosync-qdevice(8) for ffsplit.
FlatSet<NodeId> FailureModel::quorate_survivors(ClusterState& after,
                                                FailureOutcome& outcome) const {
  std::uint64_t votes = 0;
  std::size_t in_ring = 0;
  for (const auto& [id, node] : nodes_) {
    if (is_satellite(after, id)) continue;
    if (member_of(after, id) == nullptr && !after.view.daemon_down.contains(id)) continue;
    votes += node.votes.votes;
    ++in_ring;
  }
  const bool half = 2 * in_ring >= after.view.votes.size();
  FlatSet<NodeId> quorate;
  for (const auto& [id, node] : nodes_) {
    if (!node.acts || !after.view.voters.contains(id)) continue;
    const std::uint32_t device =
        half || !node.votes.device_needs_half ? node.votes.device_votes : 0;
    if (votes + device < node.votes.quorum) {
      outcome.without_quorum.insert(id);
      continue;
    }
    after.view.device_votes = quorate.empty() ? device : std::min(after.view.device_votes, device);
    quorate.insert(id);
  }
  return quorate;
}

void FailureModel::confirm_deaths(ClusterState& after, const FlatSet<NodeId>& executors,
                                  FailureOutcome& outcome) const {
  // The planner fences an empty node only if the view cannot act otherwise (needs_confirmation).
  const bool fence_all = is_restricted(after);
  std::vector<NodeId> lost;
  for (const auto& [id, node] : after.nodes) {
    if (node.loss) lost.push_back(id);
  }
  // Assume the worst order: nodes that have a watchdog, or no VM that should run, are fenced first
  // and use up fencing.max_per_hour.
  const auto rank = [&](NodeId id) {
    const Node& node = nodes_.at(id);
    return std::tuple(!node.by_watchdog, !fence_all && !node.holds_vms, node.protects);
  };
  std::stable_sort(lost.begin(), lost.end(), [&](NodeId a, NodeId b) { return rank(a) < rank(b); });
  for (const NodeId id : lost) {
    const Node& node = nodes_.at(id);
    const bool reached = std::any_of(executors.begin(), executors.end(), [&](NodeId executor) {
      return !node.cannot_fence.contains(executor);
    });
    LimitCause cause =
        node.by_watchdog ? LimitCause::watchdog_majority : LimitCause::no_fence_method;
    if (node.by_device && reached) {
      if (!fence_blocker(after, after.time)) {
        if (fence_all || node.holds_vms) confirm_dead(after, id, DeathCause::fenced);
        continue;
      }
      cause = fence_rate_blocker(after, after.time) ? LimitCause::max_fences_per_hour
              : satellite_loss_blocker(after)       ? LimitCause::silent_satellites
                                                    : LimitCause::min_healthy;
    }
    if (node.by_watchdog) {
      after.nodes.at(id).loss->watchdog_expired_on = executors;
      if (is_watchdog_expiry_confirmed(after, id)) {
        confirm_dead(after, id, DeathCause::watchdog);
        continue;
      }
    }
    outcome.unconfirmed[id] = cause;
  }
}

FailureOutcome FailureModel::outcome(const FlatSet<NodeId>& down) const {
  FailureOutcome outcome;
  const auto halt = [&](LimitCause cause, std::optional<NodeId> node = {}) {
    outcome.halted = Blocker{cause, node};
    return outcome;
  };
  if (!quorate_) return halt(LimitCause::too_few_votes);
  if (!reduced_.is_accepted()) return halt(LimitCause::untrusted_state);
  if (!reduced_.is_armed()) return halt(LimitCause::disarmed);
  ClusterState after = reduced_;
  remove_nodes(after, down);
  const FlatSet<NodeId> survivors = quorate_survivors(after, outcome);
  if (survivors.empty()) {
    const bool no_daemon = outcome.without_quorum.empty() && has_voter_without_daemon(after);
    return halt(no_daemon ? LimitCause::too_few_daemons : LimitCause::too_few_votes);
  }
  for (const NodeId id : survivors) {
    if (2 * after.view.voters.size() < nodes_.at(id).lease_nodes) {
      return halt(LimitCause::watchdog_lease);
    }
  }
  confirm_deaths(after, survivors, outcome);
  if (!is_restricted(after)) return outcome;
  // Fencing is the limit if the view could act with every lost node confirmed dead.
  for (const auto& [id, cause] : outcome.unconfirmed) confirm_dead(after, id, DeathCause::fenced);
  if (is_restricted(after)) return halt(LimitCause::too_few_daemons);
  return halt(outcome.unconfirmed.begin()->second, outcome.unconfirmed.begin()->first);
}

std::optional<Blocker> FailureModel::blocker(const FlatSet<NodeId>& down) const {
  const FailureOutcome result = outcome(down);
  if (result.halted) return result.halted;
  if (!result.without_quorum.empty()) return Blocker{LimitCause::too_few_votes};
  const bool displaces =
      std::any_of(down.begin(), down.end(), [&](NodeId id) { return nodes_.at(id).protects; });
  for (const auto& [id, cause] : result.unconfirmed) {
    const Node& node = nodes_.at(id);
    if (down.contains(id) && (node.protects || (displaces && node.takes_vms))) {
      return Blocker{cause, id};
    }
  }
  return std::nullopt;
}

std::vector<std::vector<NodeId>> FailureModel::equivalent_nodes() const {
  FlatSet<NodeId> named;  // other nodes refer to these, so each forms a group by itself
  for (const auto& [id, node] : nodes_) {
    named.insert(node.cannot_fence.begin(), node.cannot_fence.end());
  }
  const auto standing = [&](NodeId id) {
    const NodeState& node = reduced_.nodes.at(id);
    return std::tuple(member_of(reduced_, id) != nullptr, synced_member(reduced_, id) != nullptr,
                      reduced_.view.votes.contains(id), node.dead.contains(node.boot),
                      node.clean_shutdown.has_value(), node.loss.has_value(), node.maintenance);
  };
  std::vector<std::vector<NodeId>> groups;
  for (const auto& entry : nodes_) {
    const NodeId id = entry.first;
    if (!entry.second.in_ring) continue;
    const auto group = std::find_if(groups.begin(), groups.end(), [&](const auto& members) {
      const NodeId other = members.front();
      return !named.contains(id) && !named.contains(other) && nodes_.at(other) == entry.second &&
             standing(other) == standing(id);
    });
    if (group == groups.end()) {
      groups.push_back({id});
    } else {
      group->push_back(id);
    }
  }
  return groups;
}

}  // namespace clusterd
