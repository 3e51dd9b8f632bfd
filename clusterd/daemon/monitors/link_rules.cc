#include "clusterd/daemon/monitors/link_rules.h"

#include <algorithm>
#include <cstdint>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/storage/vm_storage.h"

namespace clusterd::node_daemon {
namespace {

// Anything else for which the node would be fenced counts as one VM.
std::uint32_t count_held_vms(const ClusterState& state, const NodeBoot& host) {
  std::size_t vms = state.nodes.at(host.node).facts.undeclared.size();
  const auto held = state.vms.holders();
  if (held.contains(host)) vms += held.at(host);
  return static_cast<std::uint32_t>(std::max<std::size_t>(vms, holds_vms(state, host) ? 1 : 0));
}

}  // namespace

// A node with VMs tolerates an ordinary change of the membership, unless the leases of the
// watchdogs would not last that long (R20). Any other node still tolerates a brief disturbance,
// because the cluster loses a vote and a part of its reserve with it.
corosync::RingFacts ring_facts_of(const ClusterState& state, const NodeBoot& self,
                                  const RingObservation& seen) {
  constexpr Duration kShortTolerance{2000};
  corosync::RingFacts facts;
  facts.corosync_runs = seen.corosync_runs;
  const auto node = state.nodes.find(self.node);
  if (!seen.links || node == state.nodes.end()) return facts;
  const HostFacts& host = node->second.facts;
  facts.connected = seen.links->connected;
  facts.unreachable = seen.ring.silent();
  facts.members = seen.ring.ring();
  facts.votes = seen.links->votes;
  facts.device_votes = host.votes.device_votes;
  facts.quorum = host.votes.quorum;
  facts.late = seen.ring.is_late(seen.now);
  facts.may_leave = state.config.cluster.conditions.leave_ring && state.is_armed();
  facts.weighs_vms = state.feature_level >= 4;
  facts.removal = seen.removal;
  facts.tolerance = kShortTolerance;
  // The remaining facts matter only during a fault.
  if (!seen.knows_of_faults && facts.unreachable.empty() && !facts.late) return facts;
  facts.vms = count_held_vms(state, self);
  facts.has_only_copy = vm_storage().only_copy_on(state, self.node).has_value();
  for (const auto& [id, member] : state.view.voters) {
    if (member.phase == MemberPhase::unwritable) facts.unwritable.insert(id);
  }
  if (facts.vms != 0 && !has_armed_watchdog(state)) {
    facts.tolerance = std::max(seen.ring_change, RingMonitor::kInterval);
  }
  return facts;
}

std::set<corosync::LinkPath> links_to_block(const corosync::KnetLinks& links,
                                            const corosync::LinkRemedy& remedy, NodeId self) {
  std::set<corosync::LinkPath> blocked;
  for (const auto& [path, endpoint] : links.endpoints) {
    if (path.node == self) continue;
    if (remedy.leave || remedy.replaced.contains(path) || remedy.excluded.contains(path.node)) {
      blocked.insert(path);
    }
  }
  return blocked;
}

}  // namespace clusterd::node_daemon
