#include "tests/sim/workload.h"

#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/api/password.h"
#include "tests/sim/devices.h"

namespace clusterd::sim {

using std::chrono::seconds;

void Workload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  static constexpr WeightedAction kCommands[] = {
      {"command_vm", 57, &Workload::command_vm},
      {"change_priority", 15, &Workload::change_priority},
      {"delete_vm", 6, &Workload::delete_vm},
      {"declare_all", 9, &Workload::declare_all},
      {"fence_node", 4, &Workload::fence_node},
      {"disarm", 1, &Workload::disarm},
      {"arm", 2, &Workload::arm},
      {"confirm_dead", 6, &Workload::confirm_dead},
  };
  // In half of the runs, a second operator migrates VMs and drains nodes.
  static constexpr WeightedAction kMaintenance[] = {
      {"migrate_vm", 50, &Workload::migrate_vm}, {"cancel_task", 10, &Workload::cancel_task},
      {"drain", 18, &Workload::drain},           {"undrain", 22, &Workload::undrain},
      {"shut_down", 2, &Workload::shut_down},    {"start_all", 4, &Workload::start_all},
  };
  if (quiet_) return;
  Prng prng(seed_);
  plan(schedule, begin, end, kCommands, prng, seconds(prng.between(5, 90)));
  Prng maintenance_prng(seed_ ^ 0x6d6f7665);
  if (maintenance_prng.chance(500)) {
    plan(schedule, begin, end, kMaintenance, maintenance_prng,
         seconds(maintenance_prng.between(2, 40)));
  }
  static constexpr WeightedAction kAccess[] = {
      {"change_credential", 100, &Workload::change_credential},
      {"change_password", 30, &Workload::change_password},
      {"acknowledge", 50, &Workload::acknowledge}};
  Prng access_prng(seed_ ^ 0x746f6b65);
  if (access_prng.chance(500)) plan(schedule, begin, end, kAccess, access_prng, seconds(40));
  static constexpr WeightedAction kDrills[] = {{"drill", 60, &Workload::drill},
                                               {"undrain", 40, &Workload::undrain}};
  Prng drill_prng(seed_ ^ 0x6472696c);
  if (drill_prng.chance(250)) plan(schedule, begin, end, kDrills, drill_prng, seconds(40));
}

// The weights of `habits` must add up to 100.
void Workload::plan(Schedule& schedule, SimTime begin, SimTime end, const WeightedAction* actions,
                    Prng& prng, SimTime mean) {
  for (SimTime at = begin; (at += SimTime(prng.between(0, 2 * mean.count()))) < end;) {
    std::uint64_t ticket = prng.below(100);
    const WeightedAction* action = actions;
    while (ticket >= action->weight) ticket -= (action++)->weight;
    schedule.add(at, action->name, prng.next(), [this, act = action->act](Prng& own) {
      if (!quiet_) (this->*act)(own);
    });
  }
}

NodeId Workload::any_node(Prng& prng) const {
  return NodeId(static_cast<std::uint32_t>(prng.below(cluster_.options().nodes) + 1));
}

// Draws the node after the request. As two arguments of one call, the order of their random draws
// would depend on the compiler.
void Workload::send_to_any_node(Prng& prng, ControlRequest request) {
  cluster_.send(any_node(prng), std::move(request));
}

void Workload::command_vm(Prng& prng) {
  static constexpr VmCommandKind kKinds[] = {VmCommandKind::start,   VmCommandKind::start,
                                             VmCommandKind::start,   VmCommandKind::stop,
                                             VmCommandKind::restart, VmCommandKind::unmanage,
                                             VmCommandKind::manage,  VmCommandKind::manage};
  const auto vm = static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1);
  const VmCommandKind request = kKinds[prng.below(std::size(kKinds))];
  VmCommand command{name_of(vm_id(vm)), request, prng.chance(500)};
  command.as_task = !command.wait;  // as over HTTP
  send_to_any_node(prng, command);
  if (request != VmCommandKind::stop || !prng.chance(500)) return;
  // Depending on the delay, the stop has not begun, waits for the guest, or has ended.
  command.kind = VmCommandKind::force_stop;
  const NodeId via = any_node(prng);
  const SimTime delay = std::chrono::milliseconds(prng.chance(300) ? 0 : prng.below(4000));
  cluster_.env().queue.after(delay,
                             [&cluster = cluster_, via, command] { cluster.send(via, command); });
}

// The base version is sometimes outdated by a concurrent change.
void Workload::apply(NodeId to, ApplyConfiguration what) {
  if (!cluster_.node(to).running()) return;
  what.base = cluster_.node(to).state().config.version;
  cluster_.send(to, std::move(what));
}

void Workload::change_priority(Prng& prng) {
  const NodeId id = any_node(prng);
  const auto number = static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1);
  if (!cluster_.node(id).running()) return;
  const auto& vms = cluster_.node(id).state().config.vms;
  const auto chosen = vms.find(name_of(vm_id(number)));
  if (chosen == vms.end()) return;
  ApplyConfiguration change;
  change.upsert.vms[chosen->first] = chosen->second;
  VmPolicy& policy = change.upsert.vms[chosen->first].policy;
  policy.priority = static_cast<std::uint32_t>(prng.below(1000));
  // This setting is rejected while any daemon has an old feature level.
  if (policy.health && prng.chance(300)) policy.health->memory_dump = Duration(2000);
  if (!policy.health) policy.health.emplace().default_alarm_after = Duration(20000);
  policy.health->default_check = prng.chance(700);
  apply(id, std::move(change));
}

void Workload::delete_vm(Prng& prng) {
  ApplyConfiguration change;
  const NodeId id = any_node(prng);
  change.deletions.insert(
      {ConfigSection::vms,
       name_of(vm_id(static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1)))});
  apply(id, std::move(change));
}

void Workload::declare_all(Prng& prng) {
  ApplyConfiguration change;
  change.upsert = cluster_.declarations();
  apply(any_node(prng), std::move(change));
}

void Workload::fence_node(Prng& prng) {
  const NodeId target = any_node(prng);
  const auto kind = prng.chance(300) ? NodeCommandKind::cancel_fence : NodeCommandKind::fence;
  send_to_any_node(prng, NodeCommand{name_of(target), kind, prng.chance(300)});
}

void Workload::migrate_vm(Prng& prng) {
  const auto vm = static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1);
  VmCommand command{name_of(vm_id(vm)), VmCommandKind::migrate, prng.chance(500), {}};
  if (prng.chance(500)) command.to = name_of(any_node(prng));
  if (prng.chance(150)) command.kind = VmCommandKind::migrate_cancel;
  command.as_task = !command.wait && command.kind == VmCommandKind::migrate;  // as over HTTP
  send_to_any_node(prng, command);
  if (!command.as_task || !prng.chance(400)) return;
  // A second command joins the move, or overtakes it, in any of its phases.
  static constexpr VmCommandKind kKinds[] = {VmCommandKind::migrate, VmCommandKind::migrate,
                                             VmCommandKind::restart, VmCommandKind::force_stop};
  command.kind = kKinds[prng.below(std::size(kKinds))];
  if (command.kind != VmCommandKind::migrate) command.to.clear();
  const NodeId via = any_node(prng);
  const SimTime delay = std::chrono::milliseconds(prng.chance(300) ? 0 : prng.below(4000));
  cluster_.env().queue.after(delay,
                             [&cluster = cluster_, via, command] { cluster.send(via, command); });
}

void Workload::cancel_task(Prng& prng) {
  const SimNode& via = cluster_.node(any_node(prng));
  if (!via.running() || via.state().tasks.open.empty()) return;
  const auto& open = via.state().tasks.open;
  const auto task = std::next(open.begin(), static_cast<std::ptrdiff_t>(prng.below(open.size())));
  cluster_.send(via.id(), CancelTask{task->first, false});
}

void Workload::drain(Prng& prng) {
  const NodeId node = any_node(prng);
  send_to_any_node(
      prng, NodeCommand{name_of(node), NodeCommandKind::drain, prng.chance(300), prng.chance(500)});
}

void Workload::undrain(Prng& prng) {
  send_to_any_node(prng, NodeCommand{name_of(any_node(prng)), NodeCommandKind::undrain, false});
}

void Workload::disarm(Prng& prng) {
  send_to_any_node(prng, ClusterCommand{ClusterCommandKind::disarm, "work on the switches"});
}

void Workload::arm(Prng& prng) {
  send_to_any_node(prng, ClusterCommand{ClusterCommandKind::arm, ""});
}

void Workload::shut_down(Prng& prng) {
  send_to_any_node(
      prng, ClusterCommand{ClusterCommandKind::shutdown, "work on the mains", prng.chance(500)});
}

void Workload::start_all(Prng& prng) {
  send_to_any_node(prng, ClusterCommand{ClusterCommandKind::start, ""});
}

// The operator only confirms the death of a host that is really off.
void Workload::confirm_dead(Prng& prng) {
  const NodeId target = any_node(prng);
  const NodeId to = any_node(prng);
  if (cluster_.node(target).host().powered) return;
  cluster_.send(to, NodeCommand{name_of(target), NodeCommandKind::confirm_dead, true});
}

// The few names make duplicates and revocations frequent.
void Workload::change_credential(Prng& prng) {
  CredentialCommand command{"name" + std::to_string(prng.below(3))};
  command.credential.kind = prng.chance(700) ? CredentialKind::token : CredentialKind::user;
  command.credential.hash = std::to_string(prng.next());
  command.revoke = prng.chance(400);
  send_to_any_node(prng, command);
}

void Workload::change_password(Prng& prng) {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return;
  for (const auto& [name, one] : best->state().credentials) {
    if (one.kind != CredentialKind::user) continue;
    return send_to_any_node(prng, password_change(name, one.id, std::to_string(prng.next())));
  }
}

// The state machine does not interpret the fingerprint.
void Workload::acknowledge(Prng& prng) {
  const std::string problem = "problem" + std::to_string(prng.below(3));
  if (prng.chance(300)) return send_to_any_node(prng, UnacknowledgeAlarm{problem});
  const std::string fingerprint = std::to_string(prng.below(2));
  send_to_any_node(
      prng, AcknowledgeAlarm{problem, fingerprint, "known", Duration(1 + prng.below(200'000))});
}

// Unlike clusterctl, this client checks nothing, and does not wait for the drain. One of the node's
// VMs stands in for the canary, so the log must reject the fence if there is another.
void Workload::drill(Prng& prng) {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return;
  const NodeId target = any_node(prng);
  const NodeId via = any_node(prng);
  const ClusterState& state = best->state();
  const NodeDeclaration* declared = node_declaration(state, target);
  if (declared == nullptr) return;
  VmId canary = vm_id(1);
  for (const auto& [id, vm] : state.vms.on(target)) canary = id;
  if (state.drill.run) canary = state.drill.run->canary;
  FenceForDrill fence{name_of(target), {}};
  if (!declared->fencing.empty() && prng.chance(500)) {
    fence.level = declared->fencing[prng.below(declared->fencing.size())];
  }
  cluster_.send(via, DrillCommand{canary, 1, BeginDrill{}});
  cluster_.send(via, NodeCommand{name_of(target), NodeCommandKind::drain});
  cluster_.send(via, DrillCommand{canary, 1, fence});
  cluster_.send(via, DrillCommand{canary, 1, EndDrill{}});
}

void Workload::quiet() {
  quiet_ = true;
}

// A stop that hung or lost its daemon may take effect after the cluster has settled. The VM cannot
// restart on its drained node, and had no other node to go to, so unblock() must end the drain.
bool Workload::wind_up() {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return true;
  const ClusterState& state = best->state();
  for (const auto& [number, event] : state.history) {
    if (event.kind != EventKind::vm_stopping || !event.vm || !state.vms.contains(*event.vm))
      continue;
    for (const auto& [host, observed] : state.vms.at(*event.vm).holders) {
      if (event.node == host.node && state.nodes.at(host.node).maintenance) return false;
    }
  }
  return true;
}

// Undrains all nodes, and fences those whose fencing was cancelled.
void Workload::restore_nodes(const SimNode& node) {
  for (const auto& [id, other] : node.state().nodes) {
    if (other.maintenance) {
      cluster_.send(node.id(), NodeCommand{name_of(id), NodeCommandKind::undrain, false});
    }
    if (!other.loss || other.loss->manual != ManualFence::cancelled) continue;
    cluster_.send(node.id(), NodeCommand{name_of(id), NodeCommandKind::fence, false});
  }
}

void Workload::unblock() {
  const SimNode* best = cluster_.authority();
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    SimNode& node = cluster_.node(number);
    if (node.responsive() && node.local().coordinator && !node.state().is_accepted()) {
      const auto choice =
          seed_ % 2 == 0 ? RecoveredCredentials::keep : RecoveredCredentials::revoke;
      cluster_.send(node.id(), RecoverCluster{name_of(node.id()), choice});
    }
    if (node.responsive() && node.local().coordinator && !node.state().is_armed()) {
      cluster_.send(node.id(), ClusterCommand{ClusterCommandKind::arm, ""});
    }
    if (node.responsive() && node.local().coordinator && node.state().shut_down) {
      cluster_.send(node.id(), ClusterCommand{ClusterCommandKind::start, ""});
    }
    if (node.responsive() && node.local().coordinator) restore_nodes(node);
    if (node.responsive() && node.local().coordinator) discard_missed_disks(cluster_, node);
    if (node.host().powered) continue;
    // Confirm that the host is off, then power it on. This is needed if its device never reported
    // "on" during that boot, because "off" then confirms nothing (R17).
    if (best != nullptr && best->state().nodes.at(node.id()).loss) {
      cluster_.request(best->id(),
                       NodeCommand{name_of(node.id()), NodeCommandKind::confirm_dead, true});
    }
    cluster_.power_back(number);
  }
}

}  // namespace clusterd::sim
