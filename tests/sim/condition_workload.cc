#include "tests/sim/condition_workload.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "tests/sim/rule_workload.h"

namespace clusterd::sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

constexpr const char* kSimFault = "fault";  // the subject, except of a guest network
// Allows for the back-off after a failed migration, and for the other VMs of the node.
constexpr SimTime kEvacuationBound = minutes(15);

bool draws_conditions(const SimOptions& sim) {
  return Prng(sim.seed ^ 0x636f6e64).chance(300);
}

// This subject is never widespread, and its policy is always `evacuate`.
ConditionKey own_sensor(NodeId node) {
  return {ConditionKind::sensor, "sensor-" + name_of(node)};
}

// Returns whether an operator could migrate the VM now, with no other VM waiting for the room.
bool has_free_node(const SimNode& authority, VmId id) {
  const ClusterState& state = authority.state();
  if (!running_node(state, id) || !should_run(state.vms.at(id))) return false;
  return !live_migration_blocker(state, id) &&
         std::holds_alternative<Chosen>(
             find_destination(state, id, std::nullopt, authority.cluster_time()));
}

}  // namespace

ConditionPolicy configured_policy(const ClusterState& state, const ConditionKey& key) {
  const ConditionSettings& settings = state.config.cluster.conditions;
  if (key.kind == ConditionKind::storage || key.kind == ConditionKind::libvirt) {
    return ConditionPolicy::alert;  // other rules exclude such a node
  }
  if (key.kind == ConditionKind::journal) return ConditionPolicy::alert;
  if (settings.subjects.contains(key.subject)) return settings.subjects.at(key.subject);
  if (key.kind == ConditionKind::guest_network) return settings.guest_network;
  if (key.kind == ConditionKind::cluster_link) return settings.cluster_link;
  return key.kind == ConditionKind::sensor ? settings.sensor : settings.external;
}

bool most_members_have(const ClusterState& state, const ConditionKey& key) {
  std::size_t with = 0;
  std::size_t without = 0;
  for (const auto& [id, node] : state.nodes) {
    if (state.view.find(id) == nullptr && !state.view.daemon_down.contains(id)) continue;
    const auto declared = state.config.nodes.find(node.name);
    if (declared != state.config.nodes.end() && declared->second.role == NodeRole::quorum) continue;
    ++(node.conditions.contains(key) ? with : without);
  }
  return with > std::max<std::size_t>(without, 1);
}

void draw_conditions(SimOptions& sim) {
  if (!draws_conditions(sim)) return;
  sim.adjust = [before = std::move(sim.adjust), seed = sim.seed,
                nodes = sim.nodes](Declarations& all) {
    if (before) before(all);
    Prng prng(seed ^ 0x706f6c696379);
    ConditionSettings& settings = all.cluster->conditions;
    for (ConditionPolicy* policy :
         {&settings.guest_network, &settings.cluster_link, &settings.sensor, &settings.external}) {
      *policy = prng.chance(400) ? ConditionPolicy::evacuate
                                 : static_cast<ConditionPolicy>(prng.below(5));
    }
    for (std::uint32_t number = 1; number <= nodes; ++number) {
      settings.subjects[own_sensor(NodeId(number)).subject] = ConditionPolicy::evacuate;
    }
    settings.raise_after = seconds(prng.between(0, 10));
    settings.clear_after = seconds(prng.between(0, 60));
    const bool has_policies = prng.chance(400);
    for (auto& [name, vm] : all.vms.edit_all()) {
      if (prng.chance(500)) add_need(vm, NeedKind::bridge);
      if (!has_policies || prng.chance(600)) continue;
      vm.policy.migration = prng.chance(700) ? MigrationPolicy::restart : MigrationPolicy::never;
    }
  };
}

// The condition may have ended since the stop was planned, but the settings never change.
void Checkers::check_evacuation_stop(const SimHost& host, VmId vm) {
  const DaemonView view = view_of_(host.id);
  if (!view.known) return;
  const ConditionSettings& settings = view.state->config.cluster.conditions;
  ConditionPolicy strongest =
      std::max({settings.guest_network, settings.cluster_link, settings.sensor, settings.external});
  for (const auto& [subject, policy] : settings.subjects) strongest = std::max(strongest, policy);
  const auto known = view.state->vms.find(vm);
  const auto rules =
      known == view.state->vms.end() ? std::nullopt : resolved(*view.state, known->second);
  const bool may_restart = !rules || rules->migration == MigrationPolicy::restart;
  // A node that has lost a storage is emptied too, and may have regained it since (R38).
  const bool had_no_storage = host.heartbeat_at != SimTime(0) &&
                              (env_.queue.now() - host.heartbeat_at >= seconds(5) ||
                               env_.queue.now() - host.heartbeat_resumed_at < minutes(5));
  if ((strongest == ConditionPolicy::evacuate_with_restart || had_no_storage) && may_restart)
    return;
  fail("R36", name_of(host.id) + " stops " + name_of(vm) + " for an evacuation");
}

// Checks a migration at its own entry, because its target may get a condition at any later one.
// A change just before that entry may also have come after the migration was planned.
void Checkers::check_evacuation_targets(const ClusterState& state) {
  const auto has_just_changed = [&] {
    for (auto one = state.history.rbegin(); one != state.history.rend(); ++one) {
      if (state.time - one->second.at > Duration(10)) break;
      if (one->second.kind == EventKind::condition) return true;
    }
    return false;
  };
  for (const auto& [id, vm] : state.vms.in(VmSet::busy)) {
    const auto& operation = vm.operation;
    if (!operation || operation->cause != Cause::evacuation || !operation->migration) continue;
    if (operation->id != OpId{state.position.epoch, state.position.index}) continue;
    const NodeId target = operation->migration->target.node;
    const bool has_bridge = env_.needs.contains(id) && env_.needs.at(id).contains(NeedKind::bridge);
    for (const auto& [key, condition] : state.nodes.at(target).conditions) {
      if (key.kind == ConditionKind::guest_network && !has_bridge) continue;
      if (configured_policy(state, key) < ConditionPolicy::avoid) continue;
      if (most_members_have(state, key) || has_just_changed()) continue;
      fail("R36", name_of(id) + " is evacuated to " + name_of(target) + ", which has a condition");
    }
  }
}

ConditionWorkload::ConditionWorkload(SimCluster& cluster)
    : cluster_(cluster), prng_(cluster.options().seed ^ 0x7374616c6c) {}

void ConditionWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  const auto repeat = [&](const char* name, SimTime mean, void (ConditionWorkload::*act)(Prng&)) {
    for (SimTime at = begin; (at += between(prng_, SimTime(0), 2 * mean)) < end;) {
      schedule.add(at, name, prng_.next(), [this, act](Prng& own) {
        if (!quiet_) (this->*act)(own);
      });
    }
  };
  if (prng_.chance(150)) {
    repeat("stall_ring", seconds(prng_.between(40, 300)), &ConditionWorkload::stall);
  }
  if (draws_conditions(cluster_.options())) {
    repeat("condition", seconds(prng_.between(10, 120)), &ConditionWorkload::inject);
  }
}

void ConditionWorkload::later(SimTime delay, std::function<void()> action) {
  cluster_.env().queue.after(delay, [this, run = std::move(action)] {
    if (!quiet_) run();
  });
}

void ConditionWorkload::set_fault(NodeId node, ConditionKind kind, bool present) {
  if (kind == ConditionKind::guest_network) {
    cluster_.node(node).checker().set_fault(
        NeedKind::bridge, present ? std::optional(SimNeedFault::no_uplink) : std::nullopt);
  } else if (kind == ConditionKind::external) {
    NodeCommand command;
    command.name = name_of(node);
    command.kind = present ? NodeCommandKind::set_condition : NodeCommandKind::clear_condition;
    command.condition = kSimFault;
    cluster_.send(node, std::move(command));
  } else {
    cluster_.node(node).set_fault({kind, kSimFault}, present);
  }
}

// The fault affects one node or most of them, and lasts or flaps.
void ConditionWorkload::inject(Prng& prng) {
  using enum ConditionKind;
  static constexpr ConditionKind kKinds[] = {guest_network, cluster_link, sensor, external};
  const ConditionKind kind = kKinds[prng.below(std::size(kKinds))];
  const std::uint64_t first = prng.below(cluster_.options().nodes) + 1;
  const bool is_shared = prng.chance(200);
  const std::int64_t onsets = prng.chance(250) ? prng.between(2, 6) : 1;
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    if (number != first && !(is_shared && prng.chance(800))) continue;
    SimTime at = between(prng, SimTime(0), seconds(2));
    for (std::int64_t change = 0; change < 2 * onsets; ++change) {
      later(at, [=, this] { set_fault(NodeId(number), kind, change % 2 == 0); });
      at += between(prng, seconds(1), seconds(onsets == 1 ? 200 : 30));
    }
  }
}

// The ring resumes by itself, or after the node at fault has left it.
void ConditionWorkload::stall(Prng& prng) {
  const NodeId node(static_cast<std::uint32_t>(prng.below(cluster_.options().nodes) + 1));
  cluster_.network().set_stalling(node, true);
  SimTime end = between(prng, seconds(1), seconds(prng.chance(600) ? 10 : 90));
  if (prng.chance(500)) {
    later(end, [this, node] { cluster_.partition({{node.value}}); });
    end += between(prng, seconds(10), seconds(90));
    later(end, [this] { cluster_.heal(); });
  }
  later(end, [this, node] { cluster_.network().set_stalling(node, false); });
}

void ConditionWorkload::quiet() {
  quiet_ = true;
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    cluster_.network().set_stalling(NodeId(number), false);
    if (!draws_conditions(cluster_.options())) continue;
    using enum ConditionKind;
    for (const auto kind : {guest_network, cluster_link, sensor}) {
      set_fault(NodeId(number), kind, false);
    }
  }
}

void ConditionWorkload::clean_up() {
  const SimTime end = cluster_.now() + SimTime(kFlapWindow) + minutes(2);
  bool has_waited = false;
  for (; !cluster_.violated(); cluster_.run_for(seconds(5))) {
    const SimNode* authority = cluster_.authority();
    std::string remaining = authority == nullptr ? "no node is active" : "";
    for (const NodeId id : cluster_.active_nodes()) {
      const NodeState& node = authority->state().nodes.at(id);
      if (node.conditions.empty() && node.external_faults.empty()) continue;
      remaining = "a condition of " + name_of(id) + " does not end";
      if (!node.external_faults.empty()) set_fault(id, ConditionKind::external, false);
    }
    if (remaining.empty()) break;
    if (cluster_.now() >= end) return cluster_.checkers().fail("R36", remaining);
    has_waited = true;
  }
  // A node that is no longer avoided may allow a repair.
  if (has_waited) finish_repairs(cluster_);
}

bool ConditionWorkload::evacuate(VmId vm) {
  const auto can_leave = [&] {
    return cluster_.authority() != nullptr && has_free_node(*cluster_.authority(), vm);
  };
  if (!can_leave()) return false;
  const NodeId from = *running_node(cluster_.authority()->state(), vm);
  const auto has_left = [&] { return !cluster_.env().world.host(from).active(vm); };
  cluster_.node(from).set_fault(own_sensor(from), true);
  // The other VMs of the node may take the free room first.
  for (const SimTime end = cluster_.now() + kEvacuationBound; !cluster_.violated();) {
    cluster_.run_for(seconds(15));
    if (has_left() || !can_leave()) break;
    if (cluster_.now() < end) continue;
    cluster_.checkers().fail("R36", name_of(vm) + " is not evacuated from " + name_of(from));
  }
  // A restore test must avoid the node too.
  if (const auto repositories = cluster_.declarations().repositories; !repositories.empty()) {
    BackupCommand test{.kind = BackupJobKind::test, .repository = repositories.rbegin()->first};
    test.vm = name_of(vm);
    cluster_.send(from, std::move(test));
    cluster_.run_for(seconds(5));
  }
  cluster_.node(from).set_fault(own_sensor(from), false);
  return has_left();
}

void ConditionWorkload::check(Prng& /*prng*/) {
  if (!draws_conditions(cluster_.options()) || cluster_.authority() == nullptr) return;
  const VmId vm = vm_id(static_cast<std::uint32_t>(prng_.below(cluster_.options().vms) + 1));
  if (!cluster_.authority()->state().vms.contains(vm)) return;
  const SimTime pause =
      SimTime(cluster_.authority()->state().config.cluster.conditions.clear_after) + seconds(5);
  const SimTime end = cluster_.now() + (prng_.chance(300) ? SimTime(kFlapWindow) : SimTime(0));
  std::map<NodeId, std::size_t> limits;
  for (const auto& [id, host] : cluster_.env().world.hosts()) {
    limits[id] = cluster_.checkers().evacuations(vm, id) + kFlaps;
  }
  // After its third fault, a node is avoided for the rest of this time.
  while (evacuate(vm) && cluster_.now() + pause < end) {
    for (const auto& [id, limit] : limits) {
      if (cluster_.checkers().evacuations(vm, id) <= limit) continue;
      cluster_.checkers().fail("R36", name_of(vm) + " keeps returning to " + name_of(id));
    }
    cluster_.run_for(pause);
  }
  clean_up();
}

}  // namespace clusterd::sim
