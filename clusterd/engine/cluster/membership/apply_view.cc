#include "clusterd/engine/cluster/membership/apply_view.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/absent_nodes.h"
#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/cluster/membership/apply_satellites.h"
#include "clusterd/engine/kernel/failover_records.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/node_names.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/membership.h"

namespace clusterd {
namespace {

// A new boot of the same machine confirms that all its earlier boots are dead.
void confirm_earlier_boots_dead(ApplyContext& entry, NodeId id, const Member& member) {
  ClusterState& state = entry.state;
  std::set<BootId> earlier;
  const NodeState& node = state.nodes.at(id);
  if (node.boot != BootId{} && node.boot != member.boot) earlier.insert(node.boot);
  for (const auto& [vm_id, vm] : state.vms) {
    for (const auto& [host, observed] : vm.holders) {
      if (host.node == id && host.boot != member.boot) earlier.insert(host.boot);
    }
  }
  for (const BootId& boot : earlier) {
    if (!node.dead.contains(boot)) {
      record_death(state, entry.observer, {id, boot}, DeathCause::new_boot,
                   notice::death_by_reboot());
    }
  }
}

// Cancels the fence of a node that has rejoined. A fence agent that was already started may still
// cut the power, so the node receives no VM for post_fence_delay (R19).
void note_return(ClusterState& state, NodeState& node, const Member& member) {
  if (node.power && node.power->kind != PowerOpKind::power_on) {
    if (node.power->kind == PowerOpKind::fence) {
      node.settle_until = state.time + state.config.cluster.timers.post_fence_delay;
    }
    node.power.reset();
  }
  if (node.fence_requested != member.boot) node.fence_requested.reset();
  node.power_on_due.reset();
  node.power_on_attempts = 0;
  node.loss.reset();
  node.power_watch.reset();
  if (node.clean_shutdown && node.clean_shutdown->boot != member.boot) node.clean_shutdown.reset();
}

// Returns the nodes that may have booted since the previous view.
FlatSet<NodeId> booted_since(const ClusterState& state, const ActiveView& before,
                             const ActiveView& now) {
  FlatSet<NodeId> booted;
  for (const auto& [id, member] : now.voters) {
    const auto node = state.nodes.find(id);
    const bool known = node != state.nodes.end() && node->second.boot == member.boot;
    if (!known) booted.insert(id);
  }
  for (const NodeId id : now.daemon_down) {
    if (!before.daemon_down.contains(id) && before.find(id) == nullptr) booted.insert(id);
  }
  return booted;
}

// Ends the power operations whose executor is no longer a synced member, so that another member can
// take over (R19). The old fence agent may still be running, so post_fence_delay applies.
void abandon_power(ClusterState& state) {
  for (auto& [id, node] : state.nodes) {
    if (!node.power) continue;
    const Member* executor = synced_member(state, node.power->executor.node);
    if (executor != nullptr && executor->incarnation == node.power->executor_incarnation) continue;
    if (node.power->kind == PowerOpKind::fence) {
      node.settle_until = state.time + state.config.cluster.timers.post_fence_delay;
    }
    if (node.loss) {
      if (node.power->kind == PowerOpKind::fence && !node.loss->unclear_fence) {
        node.loss->unclear_fence = node.power->id.index;
      }
      note_losses_during_fence(state, id, *node.power);
      ++node.loss->attempts;
      // The next executor takes over at once. After repeated failures it waits for fence_backoff,
      // so that the node is not fenced in a tight loop (S6).
      const ClusterTime backoff_end = node.power->since + state.config.cluster.timers.fence_backoff;
      node.loss->next_attempt = node.loss->attempts > 3 ? backoff_end : state.time;
      node.loss->last_failure =
          notice::fence_executor_lost(node_name(state, node.power->executor.node));
    }
    node.power.reset();
  }
}

// Admitting a late member must not undo a Synced or Demote entry that was applied after the sender
// built the InstallView.
void keep_phases(ActiveView& view, const ActiveView& before) {
  for (auto& [id, member] : view.voters) {
    const auto known = before.voters.find(id);
    const bool same =
        known != before.voters.end() && known->second.incarnation == member.incarnation;
    if (same) member.phase = known->second.phase;
  }
}

// A satellite becomes a voter only when its node id is in the ring. The nodelist alone would make
// it a lost one. All other satellites keep their standing, unless their attachments cannot
// continue.
void keep_satellites(ClusterState& state, const ActiveView& before, const InstallView& body) {
  SatelliteTable& table = state.satellites;
  erase_if(table.nodes, [&](const auto& node) {
    return body.members.contains(node.first) || body.daemon_down.contains(node.first);
  });
  for (const auto& [id, votes] : body.votes) table.removed.erase(id);
  if (!body.admits_late_members) table.reports.clear();
  const bool restarted = !body.admits_late_members && (body.cold_start || !body.trusted);
  for (auto& [id, satellite] : table.nodes) {
    satellite.may_be_booting = satellite.may_be_booting || body.cold_start;
    const Member* member = before.find(id);
    const bool is_too_old = member != nullptr && member->phase == MemberPhase::synced &&
                            member->feature_level < body.feature_level;
    if (member != nullptr && !restarted && !is_too_old) {
      state.view.satellites[id] = *member;
    } else if (member != nullptr || before.daemon_down.contains(id)) {
      state.view.daemon_down.insert(id);
    }
  }
}

}  // namespace

void admit_member(ApplyContext& entry, NodeId id, Member& member, const ActiveView& before,
                  bool cold_start) {
  ClusterState& state = entry.state;
  NodeState& node = state.nodes[id];
  const Member* previous = before.find(id);
  const bool known = previous != nullptr && previous->incarnation == member.incarnation;
  member.inventory_done = known && previous->inventory_done &&
                          previous->phase == MemberPhase::synced &&
                          member.phase == MemberPhase::synced;
  // The member clears no_quorum only with its next InventoryDone, which libvirt may delay forever.
  if (!member.inventory_done) node.facts.no_quorum = false;
  // A new daemon may use libvirt, and be lost before it has reported that.
  if (!member.inventory_done) node.facts.no_hypervisor = false;
  if (member.boot == BootId{}) return;  // it has sent no Hello yet

  const bool other_machine = node.machine != MachineId{} && node.machine != member.machine;
  const bool may_be_alive = node.boot != BootId{} && !node.dead.contains(node.boot);
  if (other_machine && may_be_alive && node.boot != member.boot) {
    member.phase = MemberPhase::joining;
    node.replaced = true;
    node.power.reset();  // a fence could hit the new machine, and would prove nothing
    record(state, EventKind::alarm, id, std::nullopt,
           notice::node_machine_replaced(node_name(state, id)));
    return;
  }
  if (node.dead.contains(member.boot)) {
    member.phase = MemberPhase::joining;
    record(state, EventKind::alarm, id, std::nullopt,
           notice::fenced_node_rejoined(node_name(state, id)));
    return;
  }
  // This must follow the check above: a fenced boot that returns proves nothing about later boots.
  if (!other_machine) confirm_earlier_boots_dead(entry, id, member);
  // The node rebooted so quickly that no view lost it. At a cold start all nodes have rebooted,
  // which does not indicate a fault in this one.
  const bool rebooted = previous != nullptr && previous->boot != BootId{} &&
                        node.boot != BootId{} && node.boot != member.boot && !node.clean_shutdown;
  if (rebooted && !cold_start) note_unclean_exit(state, id);
  // A member whose Hello was late is in the previous view already, but without a boot.
  const bool returned = node.loss || previous == nullptr || previous->boot == BootId{};
  note_return(state, node, member);
  if (node.machine != member.machine) {
    release_name(state, id);
    node.proofs = {};
  }
  // The boot has survived the test of its watchdog, or has ended.
  if (!known && !node.fence_requested) node.drill_fence.reset();
  node.machine = member.machine;
  node.replaced = false;
  if (node.boot != member.boot) {
    const bool is_first = node.boot == BootId{} && is_expected(node, state.time);
    node.expected_until = is_first ? std::optional(state.time + kDaemonStartGrace) : std::nullopt;
    entry.observer.boot_joined(state, id);
    // A route or a mount that a fence needs may not have survived the reboot.
    for (auto& [other, target] : state.nodes) target.devices_polled_at.erase(id);
  }
  node.boot = member.boot;
  if (node.drained_boot && node.drained_boot != member.boot) end_maintenance(state, id);
  if (node.clean_shutdown && !known) {
    // The shutdown has ended without a new boot, as `systemctl soft-reboot` does.
    if (is_shutting_down(node) && node.drained_boot) end_maintenance(state, id);
    node.stopping_boot.reset();
    node.clean_shutdown.reset();
  }
  if (member.phase == MemberPhase::unwritable) {
    if (known) return;
    record(state, EventKind::alarm, id, std::nullopt,
           notice::node_state_unwritable(node_name(state, id)));
  } else if (returned) {
    record(state, EventKind::node_joined, id, std::nullopt,
           notice::node_joined(node_name(state, id)));
  }
}

// An operator may have started a VM manually on a newly booted node. A VM that the cluster has
// never started therefore also waits for these nodes to report that they do not run it.
void note_booted(ClusterState& state, const FlatSet<NodeId>& booted) {
  if (booted.empty()) return;
  for (auto& [id, node] : state.nodes) {
    if (booted.contains(id)) node.facts.no_hypervisor = false;  // also if its daemon is down
  }
  for (const auto& [id, vm] : state.vms) {
    if (vm.last_host || !vm.holders.empty()) continue;
    state.vms.at(id).awaiting.insert(booted.begin(), booted.end());
  }
}

std::optional<Notice> on(ApplyContext& entry, const InstallView& body) {
  ClusterState& state = entry.state;
  const ActiveView before = state.view;
  const OpId previous{state.position.epoch, LogIndex{state.position.index.value - 1}};
  state.position.epoch = body.epoch;
  if (body.bootstrap) {
    state.cluster = body.bootstrap->cluster;
    state.name = body.bootstrap->name;
    state.config.cluster.name = body.bootstrap->name;
    if (body.feature_level < kCensusLevel) {
      state.config.cluster.on_daemon_death = OnDaemonDeath::alert;  // the default of older daemons
    }
    if (body.feature_level < kCopyProgressLevel) {
      state.config.cluster.migration.timeout = kMigrationPeriod;
    }
    record(state, EventKind::cluster_created, entry.sender, std::nullopt,
           notice::cluster_created(state.name));
  }
  if (!body.trusted && !body.admits_late_members) {
    // After another cold start, the state may have missed further actions of other nodes.
    if (state.is_accepted() || body.cold_start) state.untrusted_since = state.time;
    if (state.is_accepted()) state.untrusted_after = previous;
  }
  state.view = ActiveView{body.members,      body.daemon_down,  body.votes,
                          body.device_votes, body.wait_for_all, Authority::restricted};
  if (body.admits_late_members) keep_phases(state.view, before);
  keep_satellites(state, before, body);
  record_names(state, body.names);
  const FlatSet<NodeId> booted = booted_since(state, before, state.view);
  for (auto& [id, member] : state.view.voters) {
    admit_member(entry, id, member, before, body.cold_start);
  }
  note_booted(state, booted);
  entry.observer.view_installed(state,
                                !body.admits_late_members && (body.cold_start || !body.trusted));
  clear_watchdog_expiries(state);
  // After a power outage, nodes that were already lost may be booting like the others.
  if (body.cold_start && !booted.empty()) restart_startup_wait(state);
  const FlatSet<NodeId> lost = classify_absent_nodes(state, before, body.cold_start);
  abandon_power(state);
  update_authority(state);
  std::vector<std::string> members;
  for (const auto& [id, member] : state.view.voters) members.push_back(node_name(state, id));
  std::optional<std::uint32_t> new_level;
  if (body.feature_level > state.feature_level) {
    state.feature_level = body.feature_level;
    if (!body.bootstrap) new_level = state.feature_level;
  }
  record(state, EventKind::view_installed, entry.sender, std::nullopt,
         notice::view_installed(state.position.epoch.value, members, new_level));
  open_failover(state, lost, std::min(body.ring, state.time), entry.sender);
  demand_durable(state);
  return {};
}

std::optional<Notice> on(ApplyContext& entry, const Leave& body) {
  ClusterState& state = entry.state;
  const Member* member = member_of(state, entry.sender);
  if (member == nullptr || member->boot != body.boot) return notice::sender_not_member();
  const std::string name = node_name(state, entry.sender);
  // A clean shutdown asserts that the node runs no VM that it has not reported.
  if (!member->inventory_done) return notice::leave_before_inventory(name);
  // The node remains the holder of its VMs, because they continue to run without the daemon.
  const Duration grace = state.config.cluster.timers.rejoin_timeout;
  state.nodes[entry.sender].clean_shutdown = CleanShutdown{body.boot, state.time + grace};
  if (NodeState& node = state.nodes[entry.sender]; !is_expected(node, state.time)) {
    node.expected_until = state.time + std::min(grace, kDaemonStartGrace);
  }
  record(state, EventKind::node_left, entry.sender, std::nullopt, notice::node_leaving(name));
  demand_durable(state);
  return {};
}

std::optional<Notice> on(ApplyContext& entry, const Synced&) {
  ClusterState& state = entry.state;
  const auto found = state.view.voters.find(entry.sender);
  if (found == state.view.voters.end()) return notice::sender_not_member();
  Member& member = found->second;
  if (member.incarnation != entry.message.incarnation) return notice::sender_not_member();
  const std::string name = node_name(state, entry.sender);
  if (member.phase != MemberPhase::joining) return notice::sync_not_joining(name);
  const NodeState& node = state.nodes[entry.sender];
  if (node.dead.contains(member.boot)) return notice::sender_confirmed_dead();
  if (node.machine != member.machine) return notice::sync_machine_differs(name);
  if (member.feature_level < state.feature_level) {
    return notice::daemon_too_old(member.feature_level, state.feature_level);
  }
  member.phase = MemberPhase::synced;
  update_authority(state);
  return {};
}

std::optional<Notice> on(ApplyContext& entry, const CommitView&) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (state.view.authority != Authority::pending) return notice::view_not_pending();
  state.view.authority = Authority::committed;
  state.position.committed = state.position.epoch;
  return {};
}

std::optional<Notice> on(ApplyContext& entry, const Demote& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  const std::string name = node_name(state, body.node);
  const auto found = state.view.voters.find(body.node);
  if (found == state.view.voters.end()) return notice::demote_not_member(name);
  Member& member = found->second;
  if (member.incarnation != body.incarnation) return notice::demote_daemon_restarted(name);
  if (member.phase != MemberPhase::synced) return notice::node_not_synced(name);
  if (!synced_vote_majority(state, body.node)) return notice::demote_loses_majority(name);
  member.phase = MemberPhase::demoted;
  member.inventory_done = false;
  abandon_power(state);
  update_authority(state);
  record(state, EventKind::node_demoted, body.node, std::nullopt,
         notice::node_demoted(name, body.reason));
  follow_satellite_reports(state);
  demand_durable(state);
  return {};
}

}  // namespace clusterd
