// Orders for the cluster as a whole: disarm, shutdown, and an operator's word for an old state.
#include "clusterd/engine/apply_detail.h"

namespace clusterd::apply_detail {
namespace {

// R28: nothing new begins. A fence that nobody has begun yet is called off; one that has ends as it
// may, and its proof counts, but starts wait.
void disarm(ClusterState& state, const OrderCluster& body) {
  state.armed = false;
  state.disarm = Disarm{state.time, state.position.index, body.reason};
  record(state, EventKind::order, std::nullopt, std::nullopt, "order: disarm");
}

void arm(ClusterState& state) {
  state.armed = true;
  judge_absences_anew(state);
  record(state, EventKind::order, std::nullopt, std::nullopt, "order: arm");
}

// Every VM is stopped, those that others need last (planner_vm.cc), and stays so when the hosts
// have been off and come back. What was ordered and declared of each VM is not touched.
void shut_down(ClusterState& state) {
  state.shut_down = state.time;
  for (auto& [id, vm] : state.vms) {
    vm.parked = true;
    vm.eligible_since = state.time;
  }
  record(state, EventKind::order, std::nullopt, std::nullopt, "order: shut the cluster down");
}

void start_all(ClusterState& state) {
  state.shut_down.reset();
  judge_absences_anew(state);  // the hosts are being switched on
  for (auto& [id, vm] : state.vms) {
    if (!vm.parked) continue;
    vm.parked = false;
    vm.failures.starts = {};
    vm.eligible_since = state.time;
  }
  record(state, EventKind::order, std::nullopt, std::nullopt, "order: start the cluster's VMs");
}

}  // namespace

std::string on(Entry& entry, const OrderCluster& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return "the asked node is not synced";
  switch (body.order) {
    case ClusterOrderKind::disarm:
      if (!state.armed) return disarm_text(state);
      disarm(state, body);
      entry.note = still_armed(state);
      break;
    case ClusterOrderKind::arm:
      if (state.armed) return "the cluster is armed";
      arm(state);
      break;
    case ClusterOrderKind::shutdown:
      if (state.shut_down) return shutdown_text(state);
      shut_down(state);
      entry.note = disarm_text(state);
      break;
    case ClusterOrderKind::start:
      if (!state.shut_down) return "the cluster is not shut down";
      start_all(state);
      entry.note = disarm_text(state);
      break;
  }
  demand_durable(state);
  return {};
}

std::string on(Entry& entry, const AcceptState& body) {
  ClusterState& state = entry.state;
  if (state.accepted) return "this state needs no word: it is trusted";
  if (synced_member(state, body.node) == nullptr) {
    return node_name(state, body.node) + " is not synced: its state is not the one in force";
  }
  for (const auto& [id, node] : state.nodes) {
    // Who was taken out of corosync.conf may run VMs all the same.
    const bool counts = state.view.votes.contains(id) || state.config.nodes.contains(node.name);
    if (!counts) continue;
    if (synced_member(state, id) == nullptr && !counts_as_dead(state, node)) {
      return node_name(state, id) +
             " is neither present nor proven dead since this state is in doubt: bring it back, or "
             "`clusterctl node confirm-dead " +
             node_name(state, id) + "`";
    }
  }
  // What this state believes to be elsewhere may run there (R10).
  for (const auto& [id, member] : state.view.members) {
    if (member.phase != MemberPhase::synced || member.inventory_done) continue;
    const std::string& problem = state.nodes.at(id).facts.problem;
    return node_name(state, id) + " has not told yet which VMs it runs" +
           (problem.empty() ? "" : " (" + problem + ")") +
           ": ask again in a moment. If its libvirt stays silent, switch the host off and "
           "`clusterctl node confirm-dead " +
           node_name(state, id) + "`";
  }
  state.accepted = true;
  update_authority(state);
  record(state, EventKind::order, body.node, std::nullopt,
         "an operator accepted the state of " + node_name(state, body.node));
  demand_durable(state);
  return {};
}

}  // namespace clusterd::apply_detail
