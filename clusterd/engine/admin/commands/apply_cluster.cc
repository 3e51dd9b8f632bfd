// Applies commands for the whole cluster: disarm, shutdown, and acceptance of an untrusted state.
#include <utility>

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {
namespace {

// A parked VM is stopped by the planner and stays stopped when the hosts boot again. Its declared
// and commanded states are unchanged.
void park_vms(ClusterState& state) {
  state.shut_down = state.time;
  for (auto& [id, vm] : state.vms.edit_all()) {
    vm.restraints.parked = true;
    vm.eligible_since = state.time;
  }
}

void unpark_vms(ClusterState& state) {
  state.shut_down.reset();
  restart_startup_wait(state);  // absent hosts are probably booting
  for (auto& [id, vm] : state.vms.edit_all()) {
    if (!vm.restraints.parked) continue;
    vm.restraints.parked = false;
    vm.failures.starts = {};
    vm.eligible_since = state.time;
  }
}

// Only an administrator can know whether the state lacks a revocation.
std::optional<Notice> recover_credentials(ApplyContext& entry, RecoveredCredentials choice) {
  CredentialTable& table = entry.state.credentials;
  if (table.empty()) return std::nullopt;
  switch (choice) {
    case RecoveredCredentials::undecided: {
      std::vector<std::string> names;
      for (const auto& [name, credential] : table) names.push_back(name);
      return notice::recover_credentials_undecided(names);
    }
    case RecoveredCredentials::keep:
      entry.note = notice::recover_credentials_kept(table.size());
      break;
    case RecoveredCredentials::revoke:
      entry.note = notice::recover_credentials_revoked(table.size());
      table.clear();
      break;
  }
  record(entry.state, EventKind::command, std::nullopt, std::nullopt, *entry.note);
  return std::nullopt;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ClusterCommandEntry& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::command_sender_not_synced();
  const auto record_command = [&](Notice what) {
    record(state, EventKind::command, std::nullopt, std::nullopt, std::move(what));
  };
  switch (body.kind) {
    case ClusterCommandKind::disarm:
      // A fence that has not begun is cancelled. One that has begun runs to its end and may confirm
      // a death, but no VM is started (R28).
      if (!state.is_armed()) return disarm_notice(state);
      state.disarm = Disarm{state.time, state.position.index, body.reason};
      record_command(notice::command_disarm(body.reason));
      entry.note = unreachable_watchdogs(state);
      break;
    case ClusterCommandKind::arm:
      if (state.is_armed()) return notice::arm_already_armed();
      state.disarm.reset();
      restart_startup_wait(state);
      record_command(notice::command_arm(body.reason));
      break;
    case ClusterCommandKind::shutdown:
      if (state.shut_down) return shutdown_notice(state);
      park_vms(state);
      record_command(notice::command_cluster_shutdown(body.reason));
      entry.note = disarm_notice(state);
      break;
    case ClusterCommandKind::recheck:
      for (auto& [id, node] : state.nodes) ++node.checks.requested;
      return std::nullopt;
    case ClusterCommandKind::start:
      if (!state.shut_down) return notice::cluster_start_not_shut_down();
      unpark_vms(state);
      record_command(notice::command_cluster_start(body.reason));
      entry.note = disarm_notice(state);
      break;
  }
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const AcceptState& body) {
  ClusterState& state = entry.state;
  if (state.is_accepted()) return notice::recover_already_trusted();
  if (synced_member(state, body.node) == nullptr) {
    return notice::recover_node_not_synced(node_name(state, body.node));
  }
  if (is_satellite(state, body.node)) return notice::node_not_voter(node_name(state, body.node));
  for (const auto& [id, node] : state.nodes) {
    // A node that was removed from corosync.conf but is still declared may be running VMs.
    const bool is_listed = state.view.votes.contains(id) || is_satellite(state, id);
    if (!is_listed && !state.config.nodes.contains(node.name)) continue;
    if (synced_member(state, id) == nullptr && !counts_as_dead(state, node)) {
      return notice::recover_node_missing(node_name(state, id));
    }
  }
  // An outdated state may place a VM on the wrong node, so every member must report first (R10).
  for (const auto& [id, member] : state.view.members()) {
    if (member.phase != MemberPhase::synced || member.inventory_done) continue;
    return notice::recover_inventory_pending(node_name(state, id),
                                             state.nodes.at(id).facts.problem);
  }
  if (auto rejection = recover_credentials(entry, body.credentials)) return rejection;
  state.untrusted_after.reset();
  update_authority(state);
  record(state, EventKind::command, body.node, std::nullopt,
         notice::command_accept_state(node_name(state, body.node)));
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
