#include "clusterd/engine/lease.h"

#include <algorithm>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/engine/heartbeat.h"
#include "clusterd/engine/queries.h"
#include "clusterd/model/watchdog.h"

namespace clusterd {
namespace {

// How many others a host needs, so that with itself they are half of the nodes.
std::size_t helpers(std::size_t nodes) {
  return nodes == 0 ? 0 : (nodes - 1) / 2;
}

}  // namespace

void LeaseTracker::hear(NodeId sender, const Ping& ping, const Host& self, Instant now) {
  const auto before = heard.find(sender);
  const bool known = before != heard.end() && before->second.boot == ping.boot;
  heard[sender] = HeardHost{ping.boot, ping.sent, now, true, known ? before->second.first : now};
  const auto ours = ping.heard.find(self.node);
  // Of this boot, and nothing that was never asked: an answer can lengthen no life by itself.
  if (ours == ping.heard.end() || ours->second.boot != self.boot || ours->second.sent > sent)
    return;
  std::uint64_t& newest = answered[sender];
  newest = std::max(newest, ours->second.sent);
}

void LeaseTracker::look_at_clock(Instant now) {
  for (auto& [id, host] : heard) {
    if (!host.fresh || now <= host.at) continue;
    host.at = now;
    host.fresh = false;
  }
}

std::optional<Instant> LeaseTracker::renewed(const FlatMap<NodeId, std::uint32_t>& votes) const {
  std::vector<std::uint64_t> others;
  others.reserve(answered.size());
  for (const auto& [id, newest] : answered) {
    if (votes.contains(id)) others.push_back(newest);
  }
  const std::size_t needed = helpers(nodes);
  if (needed == 0 || others.size() < needed) return std::nullopt;
  std::sort(others.rbegin(), others.rend());
  return Instant(Duration(others[needed - 1]));
}

std::optional<Instant> LeaseTracker::silent_since(const Host& host, Instant started) const {
  const auto last = heard.find(host.node);
  if (last == heard.end()) return started;
  if (last->second.boot != host.boot) return std::max(started, last->second.first);
  if (last->second.fresh) return std::nullopt;
  return last->second.at;
}

bool self_fences(const ClusterState& state) {
  return state.config.cluster.on_quorum_loss == OnQuorumLoss::self_fence;
}

// Those that are still armed after the configuration changed are answered, too.
std::optional<Duration> ping_every(const ClusterState& state) {
  std::optional<Duration> lease;
  if (self_fences(state)) lease = state.config.cluster.watchdog.lease;
  for (const auto& [id, node] : state.nodes) {
    if (!node.watchdog || !node.watchdog->armed || member_of(state, id) == nullptr) continue;
    lease = std::min(lease.value_or(node.watchdog->lease), node.watchdog->lease);
  }
  return lease ? std::optional(ping_interval(*lease)) : std::nullopt;
}

bool is_guarded(const ClusterState& state, NodeId node) {
  if (!self_fences(state) || !state.armed || !state.accepted) return false;
  if (node_declaration(state, node) == nullptr || state.vms.empty()) return false;
  if (!state.nodes.at(node).maintenance && !state.shut_down) return true;
  return std::any_of(state.vms.begin(), state.vms.end(), [&](const auto& vm) {
    return std::any_of(vm.second.holders.begin(), vm.second.holders.end(),
                       [&](const auto& holder) { return holder.first.node == node; });
  });
}

std::string distrust(const ClusterState& state, const WatchdogWord& word) {
  if (word.unsafe.empty() || state.config.cluster.watchdog.allow_unsafe) return {};
  return word.unsafe + " (fencing.allow_unsafe_watchdog)";
}

bool proves_death(const ClusterState& state, const NodeState& node) {
  const auto& word = node.watchdog;
  return word && word->armed && word->boot == node.boot && distrust(state, *word).empty();
}

std::string without_daemon(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  const bool guarded = node.watchdog && node.watchdog->armed && node.watchdog->boot == node.boot;
  if (!guarded) return "its VMs run on unwatched";
  return "its watchdog resets it unless the daemon is back within " +
         seconds_text(node.watchdog->lease);
}

Duration outlast_wait(const ClusterState& state, const WatchdogWord& word) {
  const Duration shortest = shortest_wait(word.lease, word.timeout);
  return std::max(shortest, state.config.cluster.watchdog.wait.value_or(shortest));
}

std::string no_lease(const ClusterState& state, const Host& host) {
  const auto node = state.nodes.find(host.node);
  if (node == state.nodes.end()) return "no such node";
  const bool there = in_view(state, host) || state.view.ring_only.contains(host.node);
  if (there) return "the target is alive in the ring";
  if (!node->second.loss || node->second.loss->boot != host.boot) return "the target is not lost";
  const auto& word = node->second.watchdog;
  if (!word || word->boot != host.boot || !word->armed) return "its watchdog is not armed";
  // Firmware stops the watchdog of a host that sleeps (Linux, drivers/watchdog/iTCO_wdt.c).
  if (node->second.facts.may_sleep) return "it can be suspended, and its watchdog with it";
  return distrust(state, *word);
}

bool is_outlasted(const ClusterState& state, NodeId node) {
  // Its watchdog has not done what it should have.
  if (!sign_of_life(state, node).empty()) return false;
  const FlatSet<NodeId>& by = state.nodes.at(node).loss->outlasted_by;
  const auto count = std::count_if(by.begin(), by.end(),
                                   [&](NodeId id) { return synced_member(state, id) != nullptr; });
  // What it does not know of cannot keep it alive, but may count here: it is no witness.
  const std::size_t theirs = state.nodes.at(node).watchdog->nodes;
  const std::size_t nodes = std::max({state.view.votes.size(), state.config.nodes.size(), theirs});
  return static_cast<std::size_t>(count) + helpers(theirs) > nodes - 1;
}

std::string watchdog_wait(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  if (!node.loss || !no_lease(state, {id, node.loss->boot}).empty()) return {};
  const ClusterTime due = node.loss->since + outlast_wait(state, *node.watchdog);
  if (due <= now) return "it waits for a majority that has outlasted its watchdog";
  return "its watchdog resets it: that is proven in " +
         std::to_string((due - now).count() / 1000 + 1) + " s";
}

}  // namespace clusterd
