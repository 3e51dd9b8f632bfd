#include "tests/sim/start_faults.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/resources/holders.h"
#include "tests/sim/nemesis.h"

namespace clusterd::sim {
namespace {

using std::chrono::seconds;

// From the release of a lock to the running VM (docs/design/placement.md#failed-starts).
constexpr SimTime kAfterRelease = seconds(5);
// For one failed start and the choice of the next node.
constexpr SimTime kPerNode = seconds(2);

// Returns the nodes that can take the VM without preemption. Returns none if the VM does not run,
// or if a rule other than capacity may delay its restart.
std::vector<NodeId> restart_targets(const SimNode& authority, VmId id) {
  const ClusterState& state = authority.state();
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end() || !should_run(vm->second) || !active_on(vm->second)) return {};
  if (!may_start(state) || !resolved(state, vm->second)->start_after.empty()) return {};
  // An agent that an earlier fault has made hang may still occupy a resource on another node.
  if (resource_blocker(state, vm->second.definition.resources, active_on(vm->second)->node)) {
    return {};
  }
  // A VM that is waiting for capacity would take the capacity that the restart releases.
  for (const auto& [other_id, other] : state.vms) {
    if (other.operation || (should_run(other) && other.holders.empty())) return {};
  }
  if (!plan_relocations(state, authority.cluster_time()).relocations.empty()) return {};
  std::vector<NodeId> targets;
  for (const auto& [node, unused] : state.nodes) {
    if (!check_constraints(state, id, node, authority.cluster_time())) targets.push_back(node);
  }
  return targets;
}

}  // namespace

std::optional<StartError> start_fault(const SimEnv& env, VmId vm, NodeId node) {
  if (const auto missing = need_fault(env, vm, node)) return missing;
  const auto error = env.start_errors.find({vm, node});
  if (error != env.start_errors.end()) return error->second;
  if (env.nfs.is_locked(vm, env.queue.now())) return StartError::image_locked;
  const auto lock = env.locked_images.find(vm);
  if (lock == env.locked_images.end() || lock->second <= env.queue.now()) return std::nullopt;
  return StartError::image_locked;
}

void Nemesis::stale_locks(Prng& prng) {
  SimNode& node = any_node(prng);
  const SimTime until = cluster_.now() + between(prng, seconds(5), seconds(120));
  for (const auto& [vm, domain] : node.host().domains) cluster_.env().locked_images[vm] = until;
  node.power_off();
  power_back_later(prng, node.id());
}

void Nemesis::unstartable_vm(Prng& prng) {
  const VmId vm = vm_id(static_cast<std::uint32_t>(prng.below(cluster_.options().vms) + 1));
  constexpr auto kErrors = static_cast<std::uint64_t>(enum_last(StartError{})) + 1;
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    if (prng.chance(300)) continue;
    const std::pair key(vm, NodeId(number));
    cluster_.env().start_errors[key] = static_cast<StartError>(prng.below(kErrors));
    later(between(prng, seconds(5), seconds(300)),
          [this, key] { cluster_.env().start_errors.erase(key); });
  }
}

void Nemesis::check(Prng& prng) {
  check_start_retries(cluster_, prng);
}

void check_start_retries(SimCluster& cluster, Prng& prng) {
  SimEnv& env = cluster.env();
  // An agent that began to hang during the faults delays every start that needs its resource (R35).
  const auto agents_have_ended = [&] {
    return std::ranges::none_of(cluster.active_nodes(), [&](NodeId node) {
      return cluster.node(node).resources().has_hung_agent();
    });
  };
  if (!cluster.run_until(agents_have_ended, seconds(600))) return;
  const SimNode* authority = cluster.authority();
  const VmId id = vm_id(static_cast<std::uint32_t>(prng.below(cluster.options().vms) + 1));
  if (authority == nullptr || cluster.violated()) return;
  const std::vector<NodeId> targets = restart_targets(*authority, id);
  if (targets.empty()) return;
  // An external migration may continue after the faults, and then ends with a hold.
  for (const auto& [node, host] : env.world.hosts()) {
    if (host.migrating_out.contains(id)) return;
  }

  const bool locked = prng.chance(500);
  const NodeId only = targets[prng.below(targets.size())];
  if (locked) env.locked_images[id] = SimTime::max();
  for (const auto& [node, unused] : authority->state().nodes) {
    if (!locked && node != only) env.start_errors[{id, node}] = StartError::network_unavailable;
  }
  env.trace.log([&] { return "start retries of " + name_of(id) + " are checked"; });
  const auto runs = [&] { return !env.world.active_on(id).empty(); };
  cluster.send(authority->id(),
               VmCommand{authority->state().vms.at(id).name, VmCommandKind::restart});
  if (!cluster.run_until([&] { return !runs(); }, seconds(600))) {
    cluster.checkers().fail("L1", name_of(id) + " was not stopped for its restart");
  }
  if (locked) cluster.run_for(between(prng, seconds(1), seconds(200)));
  env.locked_images.erase(id);
  const SimTime limit = locked ? kAfterRelease : kPerNode * (cluster.options().nodes + 1);
  if (!cluster.run_until(runs, limit)) {
    cluster.checkers().fail(
        "L1", name_of(id) + (locked ? " does not run within 5 s of the release of its image lock"
                                    : " was not tried on " + name_of(only) + " in time"));
  }
  env.start_errors.clear();
}

}  // namespace clusterd::sim
