// Applies `clusterctl node` commands: manual fencing, confirmation of a death, and drains.
#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/vm/constraints/run_failures.h"
#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/drill.h"

namespace clusterd {
namespace {

void record_node_command(ClusterState& state, NodeId node, Notice what) {
  record(state, EventKind::command, node, std::nullopt, std::move(what));
  demand_durable(state);
}

bool declares_fencing(const ClusterState& state, NodeId node) {
  const NodeDeclaration* declaration = node_declaration(state, node);
  return declaration != nullptr && !declaration->fencing.empty();
}

// Checks a fence of a node that is not lost. It is either `alive` in the ring, or has left the ring
// after a clean shutdown.
std::optional<Notice> check_forced_fence(const ClusterState& state, const NodeCommandEntry& body,
                                         bool alive) {
  const NodeId id = body.host.node;
  const std::string name = node_name(state, id);
  if (!body.force) {
    if (!alive) return notice::manual_fence_clean_shutdown(name);
    const auto vms = std::ranges::count_if(state.vms, [&](const auto& vm) {
      const auto holder = vm.second.holders.find(body.host);
      return holder != vm.second.holders.end() && is_active(holder->second.state);
    });
    return notice::manual_fence_node_alive(name, vms);
  }
  if (state.nodes.at(id).boot != body.host.boot) return notice::command_node_rebooted(name);
  if (!declares_fencing(state, id)) return notice::manual_fence_no_device(name);
  const bool has_executor = std::ranges::any_of(state.view.voters, [&](const auto& member) {
    return member.first != id && member.second.phase == MemberPhase::synced;
  });
  if (!has_executor) return notice::manual_fence_no_executor(name);
  return std::nullopt;
}

std::optional<Notice> request_fence(ApplyContext& entry, const NodeCommandEntry& body) {
  ClusterState& state = entry.state;
  const NodeId id = body.host.node;
  NodeState& node = state.nodes.at(id);
  const std::string name = node_name(state, id);
  if (is_replaced(state, id)) return notice::manual_fence_node_replaced(name);
  const bool alive = in_view(state, body.host) || state.view.daemon_down.contains(id);
  if (alive) {
    if (auto rejection = check_forced_fence(state, body, alive)) return rejection;
    node.fence_requested = body.host.boot;
  } else if (node.clean_shutdown && is_absent_and_unconfirmed(state, id)) {
    if (auto rejection = check_forced_fence(state, body, alive)) return rejection;
    end_rejoin_wait(state, {id});
  } else if (!node.loss || node.loss->boot != body.host.boot) {
    return notice::command_node_not_lost(name);
  }
  node.drill_fence.reset();  // the operator's fence tries all levels
  // `loss` can be set for a live node too, if it is back in Corosync's ring without its daemon.
  if (node.loss) {
    node.loss->manual = ManualFence::requested;
    node.loss->next_attempt = state.time;
    node.loss->stays_off = false;
    // The fence must not wait for a query of an unresponsive device.
    if (node.power && node.power->kind == PowerOpKind::power_status) node.power.reset();
  }
  record_node_command(state, id,
                      alive ? notice::command_fence_alive(name, body.reason)
                            : notice::command_fence(name, body.reason));
  entry.note = notice::manual_fence_accepted(name);
  return std::nullopt;
}

// The node that executes the fence kills its fence agent. A late result cannot confirm the death,
// because the operation is closed here.
std::optional<Notice> cancel_fence(ApplyContext& entry, const NodeCommandEntry& body) {
  ClusterState& state = entry.state;
  const NodeId id = body.host.node;
  NodeState& node = state.nodes.at(id);
  const std::string name = node_name(state, id);
  const bool alive = node.fence_requested == body.host.boot ||
                     daemon_down_fence(state, id, state.time).has_value();
  if (!alive && (!node.loss || node.loss->boot != body.host.boot)) {
    return notice::command_node_not_lost(name);
  }
  node.fence_requested.reset();
  node.drill_fence.reset();
  restart_daemon_wait(state, node);
  if (node.loss) node.loss->manual = ManualFence::cancelled;
  cancel_power_on(node);
  if (node.power && node.power->kind == PowerOpKind::fence) {
    if (node.loss) ++node.loss->attempts;  // the agent may already have cut the power
    node.power.reset();
    node.settle_until = state.time + state.config.cluster.timers.post_fence_delay;
  }
  record_node_command(state, id, notice::command_cancel_fence(name, body.reason));
  entry.note = notice::manual_fence_cancelled(name);
  return std::nullopt;
}

// Returns a sign that the node may be alive, which the operator can override with --force (R26).
std::optional<Notice> confirm_dead_blocker(const ClusterState& state, const NodeBoot& host) {
  const NodeState& node = state.nodes.at(host.node);
  const std::string name = node_name(state, host.node);
  const bool replaced = is_replaced(state, host.node);
  // A node whose power status was not queried may be on: a clean shutdown of the daemon leaves VMs
  // running, and a disarmed cluster makes no query. A replaced machine is exempt, because the fence
  // devices now refer to its successor.
  const bool queried =
      node.power_watch ||
      (node.loss && (node.power || node.loss->attempts + node.loss->status_queries > 0));
  if (declares_fencing(state, host.node) && !queried && holds_vms(state, host) && !replaced) {
    return notice::confirm_dead_not_queried(name);
  }
  const Power status =
      node.loss ? node.loss->last_status : node.power_watch.value_or(PowerWatch{}).status;
  if (status == Power::on) {
    return replaced ? notice::confirm_dead_replaced_power_on(name)
                    : notice::confirm_dead_power_on(name);
  }
  if (const auto heartbeat = sign_of_life(state, host.node)) {
    return notice::confirm_dead_heartbeat_seen(name, *heartbeat);
  }
  if (is_heartbeat_check_pending(state, host.node)) {
    return notice::confirm_dead_heartbeat_pending(name, kHeartbeatTimeout);
  }
  return std::nullopt;
}

std::optional<Notice> confirm_dead(ApplyContext& entry, const NodeCommandEntry& body) {
  ClusterState& state = entry.state;
  const NodeState& node = state.nodes.at(body.host.node);
  const std::string name = node_name(state, body.host.node);
  if (may_be_in_ring(state, body.host)) return notice::confirm_dead_in_ring(name);
  if (node.boot != body.host.boot) return notice::command_node_rebooted(name);
  if (counts_as_dead(state, node)) return notice::confirm_dead_already(name);
  if (!body.force) {
    if (auto rejection = confirm_dead_blocker(state, body.host)) return rejection;
  }
  record_death(state, entry.observer, body.host, DeathCause::operator_confirmation,
               notice::command_confirm_dead(body.reason));
  entry.note = notice::confirm_dead_accepted(name);
  return std::nullopt;
}

// Neither their earlier failures nor the delay of a failback may hold back the VMs of a drain.
void begin_migrations_again(ClusterState& state, NodeId node) {
  std::vector<VmId> vms;
  for (const auto& [id, vm] : state.vms.on(node)) vms.push_back(id);
  for (const VmId& id : vms) {
    MigrationState& migration = state.vms.at(id).migration;
    migration.failed = 0;
    migration.failed_targets.clear();
    migration.abandoned.reset();
    migration.next = state.time;
    if (auto& pair = state.vms.at(id).fault_tolerance) {  // it moves only to a secondary
      pair->failures = 0;
      pair->next = state.time;
    }
  }
}

void announce_shutdown(ClusterState& state, const NodeBoot& host) {
  if (std::exchange(state.nodes.at(host.node).stopping_boot, host.boot) == host.boot) return;
  begin_migrations_again(state, host.node);
  record_node_command(state, host.node,
                      notice::command_drain_for_shutdown(node_name(state, host.node)));
}

std::optional<Notice> drain_node(ApplyContext& entry, const NodeCommandEntry& body) {
  ClusterState& state = entry.state;
  const NodeId id = body.host.node;
  NodeState& node = state.nodes.at(id);
  const std::string name = node_name(state, id);
  const bool until_boot = body.until_boot || body.for_shutdown;
  if (node.maintenance) {
    body.for_shutdown ? announce_shutdown(state, body.host) : begin_migrations_again(state, id);
    if (!body.for_shutdown) reopen_drain_task(state, id);
    // A repeated drain can extend the first one beyond the reboot, but never shortens it. The
    // shutdown of a host drains it `until_boot`, even if an operator has already drained it.
    if (until_boot || !node.drained_boot) return std::nullopt;
    node.drained_boot.reset();
    record_node_command(state, id, notice::command_drain_extended(name, body.reason));
    return std::nullopt;
  }
  // A host that is shutting down must receive no VM, whatever that means for quorum and reserve.
  if (!body.for_shutdown) {
    if (auto rejection = body.force ? std::nullopt : drain_blocker(state, {id})) return rejection;
    if (auto rejection = check_decision(state, body.decision)) return rejection;
    entry.note = body.decision->warning;
  }
  count_admission(state, body.command);
  node.maintenance = true;
  open_drain_task(state, id);
  cancel_power_on(node);
  if (until_boot) node.drained_boot = node.boot;
  if (body.for_shutdown) {
    announce_shutdown(state, body.host);
  } else {
    begin_migrations_again(state, id);
    record_node_command(state, id,
                        until_boot ? notice::command_drain_until_boot(name, body.reason)
                                   : notice::command_drain(name, body.reason));
  }
  return std::nullopt;
}

std::optional<Notice> undrain_node(ClusterState& state, const NodeCommandEntry& body) {
  const NodeId id = body.host.node;
  if (!state.nodes.at(id).maintenance) return notice::undrain_not_drained(node_name(state, id));
  if (awaits_drill_fence(state, state.nodes.at(id), state.time)) {
    return notice::drill_fence_pending(node_name(state, id));
  }
  state.nodes.at(id).drill_fence.reset();
  record_node_command(state, id, notice::command_undrain(node_name(state, id), body.reason));
  end_maintenance(state, id);
  return std::nullopt;
}

// Both commands may be repeated, as Alertmanager does with its notifications.
std::optional<Notice> set_condition(ClusterState& state, const NodeCommandEntry& body) {
  const NodeId id = body.host.node;
  auto& faults = state.nodes.at(id).external_faults;
  if (faults.contains(body.condition)) return std::nullopt;
  if (!is_name(body.condition)) return notice::condition_needs_name();
  const std::string name = node_name(state, id);
  if (faults.size() >= kMaxExternalConditions) {
    return notice::condition_limit(name, kMaxExternalConditions);
  }
  faults[body.condition] = sanitize_line(body.reason, kConditionDetail);
  record_node_command(state, id, notice::command_set_condition(name, body.condition));
  return std::nullopt;
}

std::optional<Notice> clear_condition(ClusterState& state, const NodeCommandEntry& body) {
  const NodeId id = body.host.node;
  if (state.nodes.at(id).external_faults.erase(body.condition) == 0) return std::nullopt;
  record_node_command(state, id,
                      notice::command_clear_condition(node_name(state, id), body.condition));
  return std::nullopt;
}

std::optional<Notice> record_test(ClusterState& state, const NodeCommandEntry& body) {
  if (auto blocker = upgrade_blocker(state, kRunFailuresLevel)) return blocker;
  if (body.kind == NodeCommandKind::test_passed) {
    record_passed_test(state, body.host.node);
  } else {
    record_failed_test(state, body.host.node, body.reason);
  }
  return std::nullopt;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const NodeCommandEntry& body) {
  ClusterState& state = entry.state;
  if (!state.nodes.contains(body.host.node)) {
    return unknown_node_notice(state, node_name(state, body.host.node));
  }
  if (synced_member(state, entry.sender) == nullptr) return notice::command_sender_not_synced();
  switch (body.kind) {
    case NodeCommandKind::fence:
      return request_fence(entry, body);
    case NodeCommandKind::confirm_dead:
      return confirm_dead(entry, body);
    case NodeCommandKind::cancel_fence:
      return cancel_fence(entry, body);
    case NodeCommandKind::drain:
      return drain_node(entry, body);
    case NodeCommandKind::undrain:
      return undrain_node(state, body);
    case NodeCommandKind::set_condition:
      return set_condition(state, body);
    case NodeCommandKind::clear_condition:
      return clear_condition(state, body);
    case NodeCommandKind::test_passed:
    case NodeCommandKind::test_failed:
      return record_test(state, body);
  }
  return std::nullopt;
}

}  // namespace clusterd
