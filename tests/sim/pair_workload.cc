#include "tests/sim/pair_workload.h"

#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/secondaries/pair_status.h"
#include "clusterd/engine/placement/secondaries/plan_secondaries.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "tests/sim/devices.h"

namespace clusterd::sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

void simplify_for_pair(Declarations& all, std::uint32_t number) {
  const std::string name = name_of(vm_id(number));
  for (auto& [other, vm] : all.vms.edit_all()) {
    vm.policy.placement->anti_affinity.erase(name);
    if (vm.policy.start_after) vm.policy.start_after->erase(name);
  }
  for (auto& [title, plan] : all.recovery_plans) {
    plan.vms.erase(name);
    plan.after_start.erase(name);
  }
  std::erase_if(all.recovery_plans, [](const auto& plan) { return plan.second.vms.empty(); });
  VmDeclaration& vm = all.vms[name];
  vm.policy.placement->anti_affinity.clear();
  vm.policy.backup.reset();
  vm.policy.resources.reset();
  vm.policy.failback.reset();
  vm.policy.start_after.reset();
  vm.domain.firmware_state = false;
  all.domain_xml.erase(vm.domain.xml);
  const std::string xml = declare_devices(vm.domain, name, {});
  all.domain_xml[vm.domain.xml] = xml;
  declare_image(all, name, "/san/" + name);
}

std::optional<NodeId> secondary_node(const SimWorld& world, VmId vm) {
  for (const auto& [id, host] : world.hosts()) {
    if (host.incoming.contains(vm) && host.incoming.at(vm).is_secondary) return id;
  }
  return std::nullopt;
}

}  // namespace

void draw_pairs(SimOptions& sim, std::uint32_t permille) {
  Prng prng(sim.seed ^ 0x7477696e);
  if (sim.voters() < 2 || !prng.chance(permille)) return;
  sim.pairs = prng.chance(300) ? 2 : 1;
  sim.vms += sim.pairs;
  const bool is_tight = !prng.chance(700);
  sim.node.size.total.memory += sim.vm_size.memory * sim.pairs * (is_tight ? 1 : 3);
  if (sim.voters() > 2 && prng.chance(300)) {
    sim.facts = [before = std::move(sim.facts), old = prng.below(sim.voters()) + 1](
                    std::uint32_t number, HostFacts& facts) {
      if (before) before(number, facts);
      if (number == old) facts.qemu_version = 10'000'000;
    };
  }
  // An old daemon rejects the key, so the operator sets it later.
  sim.adjust = [before = std::move(sim.adjust), last = sim.vms, pairs = sim.pairs,
                is_declared = sim.old.empty(), is_tight](Declarations& all) {
    if (before) before(all);
    // A secondary does not give way to such a VM, which would then stay down.
    for (auto& [name, vm] : all.vms.edit_all()) {
      if (is_tight) vm.policy.preemptible = false;
    }
    for (std::uint32_t number = last - pairs + 1; number <= last; ++number) {
      simplify_for_pair(all, number);
      if (is_declared) all.vms[name_of(vm_id(number))].policy.fault_tolerant = true;
    }
  };
}

std::string pair_problem(const SimWorld& world, const ClusterState& state, VmId id,
                         ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  if (!vm.fault_tolerance) return "";
  const Secondary* secondary = secondary_of(vm);
  for (const auto& [node, host] : world.hosts()) {
    const bool is_listed = secondary != nullptr && secondary->host.node == node;
    if (host.incoming.contains(id) != is_listed) return " has other secondaries than in the log";
    if (is_listed && (!host.incoming.at(id).synchronized || host.incoming.at(id).stale)) {
      return " has a secondary that is not synchronized";
    }
    if (!host.active(id)) continue;
    const auto& link = host.domains.at(id).link;
    if (secondary == nullptr ? link.has_value() : !link || link->broken) {
      return " waits for a secondary that has failed";
    }
  }
  if (secondary != nullptr) return synchronized_secondary(vm) ? "" : " is being synchronized";
  const bool is_due =
      vm.fault_tolerance->declared && is_replicable(vm) &&
      std::holds_alternative<NodeId>(next_secondary(state, id, {}, now + minutes(5)));
  return is_due ? " has no secondary" : "";
}

void PairWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  if (cluster_.options().pairs == 0) return;
  Prng prng(cluster_.options().seed ^ 0x7061697273);
  const SimTime mean = seconds(10 << prng.below(4));
  for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * mean)) < end;) {
    schedule.add(at, "disturb_pair", prng.next(), [this](Prng& own) {
      if (!quiet_) act(own);
    });
  }
}

void PairWorkload::declare(const SimNode& via, VmId vm, bool is_fault_tolerant) {
  const Configuration& config = via.state().config;
  const std::string name = name_of(vm);
  if (!config.vms.contains(name)) return;
  ApplyConfiguration change{.base = config.version};
  (change.upsert.vms[name] = config.vms.at(name)).policy.fault_tolerant = is_fault_tolerant;
  cluster_.send(via.id(), change);
}

// The faults that concern only a pair, and those that are too rare on its two nodes otherwise.
void PairWorkload::strike(SimNode& node, VmId vm, Prng& prng) {
  if (quiet_ || !node.host().powered || node.host().frozen) return;
  const std::uint64_t kind = prng.below(10);
  if (kind < 5) {
    if (!node.hypervisor().crash_secondary(vm)) node.hypervisor().crash(vm);
  } else if (kind < 7) {
    node.kill_daemon();
  } else if (kind < 9) {
    node.power_off();
    cluster_.env().queue.after(seconds(prng.between(5, 60)), [this, id = node.id()] {
      if (!quiet_) cluster_.power_back(id.value);
    });
  } else {
    cluster_.partition({{node.id().value}});
    cluster_.env().queue.after(seconds(prng.between(1, 30)), [this] {
      if (!quiet_) cluster_.heal();
    });
  }
}

void PairWorkload::act(Prng& prng) {
  const SimOptions& options = cluster_.options();
  const VmId vm = vm_id(options.vms - static_cast<std::uint32_t>(prng.below(options.pairs)));
  std::vector<NodeId> nodes = cluster_.env().world.active_on(vm);
  if (const auto node = secondary_node(cluster_.env().world, vm)) nodes.push_back(*node);
  const SimNode* via = cluster_.authority();
  const std::uint64_t kind = prng.below(20);
  if (via != nullptr && kind < 4) return declare(*via, vm, kind != 0);
  if (via != nullptr && kind < 7) {
    const bool can_pair = via->state().vms.contains(vm) && is_replicable(via->state().vms.at(vm));
    const auto command = can_pair ? VmCommandKind::migrate : VmCommandKind::restart;
    cluster_.send(via->id(), VmCommand{name_of(vm), command, false});
  }
  // A further fault often falls into the reaction to the command, or to the first fault.
  int faults = (kind < 7 ? 0 : 1) + (prng.chance(400) ? 1 : 0);
  for (; !nodes.empty() && faults > 0; --faults) {
    SimNode& node = cluster_.node(nodes[prng.below(nodes.size())]);
    const SimTime delay = between(prng, SimTime(0), std::chrono::milliseconds(300));
    cluster_.env().queue.after(delay, [this, &node, vm, seed = prng.next()] {
      Prng own(seed);
      strike(node, vm, own);
    });
  }
}

bool PairWorkload::wind_up() {
  const SimOptions& options = cluster_.options();
  const SimNode* best = cluster_.authority();
  if (options.pairs == 0 || best == nullptr || !cluster_.unsettled().empty()) {
    return options.pairs == 0 || repairs_ > 0;
  }
  const auto vm = best->state().vms.find(vm_id(options.vms));
  if (++repairs_ > 2 || vm == best->state().vms.end() || !active_on(vm->second)) return true;
  if (!vm->second.fault_tolerance || !vm->second.fault_tolerance->declared) {
    declare(*best, vm->first, true);
  } else if (!is_replicable(vm->second)) {
    cluster_.send(best->id(), VmCommand{vm->second.name, VmCommandKind::restart, false});
  }
  cluster_.run_for(seconds(2));
  return false;
}

void PairWorkload::unblock() {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return;
  SimWorld& world = cluster_.env().world;
  for (const auto& [id, vm] : best->state().vms.in(VmSet::fault_tolerant)) {
    for (const NodeId node : world.active_on(id)) {
      if (!is_replicable(vm) || world.host(node).domains.at(id).replicable) continue;
      cluster_.send(best->id(), VmCommand{vm.name, VmCommandKind::restart, false});
    }
  }
}

void PairWorkload::check(Prng& /*prng*/) {
  const SimOptions& options = cluster_.options();
  SimWorld& world = cluster_.env().world;
  for (std::uint32_t number = options.vms - options.pairs + 1; number <= options.vms; ++number) {
    const VmId vm = vm_id(number);
    const SimNode* best = cluster_.authority();
    if (best == nullptr || !best->state().vms.contains(vm)) continue;
    const auto report = report_fault_tolerance(best->state(), vm, {}, best->cluster_time());
    if (!report || report->state != FaultToleranceState::protected_) continue;
    const std::uint64_t before = world.takeovers.contains(vm) ? world.takeovers.at(vm) : 0;
    for (const NodeId node : world.active_on(vm)) cluster_.node(node).hypervisor().crash(vm);
    const auto continues = [&] {
      return world.takeovers.contains(vm) && world.takeovers.at(vm) > before;
    };
    const bool has_continued = cluster_.run_until(continues, seconds(5));
    if (cluster_.violated()) return;
    if (!has_continued) {
      return cluster_.checkers().fail("L1", name_of(vm) + " was protected, but does not continue");
    }
    if (!cluster_.settle(minutes(10)) && !cluster_.violated()) {
      return cluster_.checkers().fail("L1", "after a takeover: " + cluster_.unsettled());
    }
  }
}

}  // namespace clusterd::sim
