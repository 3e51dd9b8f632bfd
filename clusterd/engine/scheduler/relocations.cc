#include "clusterd/engine/scheduler/relocations.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/engine/core/hold.h"
#include "clusterd/engine/core/queries.h"
#include "clusterd/engine/definition/devices.h"
#include "clusterd/engine/definition/partial_disks.h"
#include "clusterd/engine/health/io_errors.h"
#include "clusterd/engine/scheduler/cpu_pools.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

// A running guest keeps the CPU that it was started with. A CPU derived from the host's requires a
// target in the same pool. A named model is already covered by the constraints of a start.
bool is_cpu_compatible(const ResolvedVm& rules, const HostFacts& from, const HostFacts& to) {
  switch (rules.cpu.mode) {
    case CpuMode::none:
    case CpuMode::custom:
      return true;
    case CpuMode::host_model:
    case CpuMode::host_passthrough:
    case CpuMode::maximum:
      return may_share_pool(from, to);
  }
  return false;
}

struct RelocationRequest {
  Relocation relocation;
  ResolvedVm rules;
  std::optional<NodeId> to;  // the only acceptable target, if there is one
};

// Members of the affinity group that leave the same node must not tie the VM to that node.
void release_group(PlacementInput& input, const VmId& vm, NodeId from,
                   const std::set<VmId>& leaving) {
  for (const VmId& other : input.relations.of(vm).group) {
    if (!leaving.contains(other)) continue;
    if (input.state.vms.at(other).holders.begin()->first.node == from) {
      input.assignments.leaves(other);
    }
  }
}

// Excludes the nodes that the VM may not relocate to, and returns the demand for placing it.
// `leaving` has all VMs that are leaving any node.
StartDemand restrict_targets(PlacementInput& input, const RelocationRequest& request,
                             const std::set<VmId>& leaving, IoErrorBlockers& disks) {
  const Relocation& relocation = request.relocation;
  const HostFacts& here = input.state.nodes.at(relocation.from.node).facts;
  FlatSet<NodeId> failing;
  if (relocation.cause == Cause::io_error) {
    failing = disks.failing(relocation.vm, relocation.from.node);
  }
  for (PlacementNode& node : input.nodes) {
    if (node.id == relocation.from.node || (request.to && node.id != *request.to)) {
      // These need no notice, because find_place() removes them from its result.
      node.excluded = Exclusion{node.id, ExclusionKind::migration, std::nullopt};
    } else if (!node.excluded && failing.contains(node.id)) {
      node.excluded = Exclusion{node.id, ExclusionKind::requires_, notice::excluded_io_errors()};
    } else if (!node.excluded && relocation.live &&
               !is_cpu_compatible(request.rules, here, node.state->facts)) {
      node.excluded =
          Exclusion{node.id, ExclusionKind::cpu,
                    notice::excluded_cpu_pool(node_name(input.state, relocation.from.node))};
    }
  }
  release_group(input, relocation.vm, relocation.from.node, leaving);
  StartDemand demand;
  demand.vm = relocation.vm;
  demand.cause = relocation.cause;
  return demand;
}

std::variant<Chosen, NoCandidate> find_place(PlacementInput& input,
                                             const RelocationRequest& request,
                                             const std::set<VmId>& leaving,
                                             IoErrorBlockers& disks) {
  const std::vector<PlacementNode> nodes = input.nodes;
  auto place = clusterd::place(input, restrict_targets(input, request, leaving, disks));
  input.nodes = nodes;
  if (auto* none = std::get_if<NoCandidate>(&place)) {
    std::erase_if(none->excluded,
                  [](const Exclusion& one) { return one.kind == ExclusionKind::migration; });
  }
  return place;
}

// ---- which VMs leave ---------------------------------------------------------------------------

// Returns the VM's original node if that node is healthy again and the VM has `failback: auto`.
std::optional<NodeId> failback_node(const ClusterState& state, const VmState& vm, NodeId from,
                                    ClusterTime now) {
  const auto& home = vm.migration.home;
  const VmDeclaration* declaration = home && *home != from ? vm_declaration(state, vm) : nullptr;
  if (declaration == nullptr) return std::nullopt;
  const Failback* failback = effective_value(state.config, *declaration, &VmPolicy::failback);
  if (failback == nullptr || *failback != Failback::automatic) return std::nullopt;
  if (node_exclusion(state, *home, now) || quarantined_until(state.nodes.at(*home), now)) {
    return std::nullopt;
  }
  return home;
}

// Returns whether the VM is paused on an I/O error and should be restarted on another node.
bool relocates_for_io_error(IoErrorBlockers& disks, const VmId& id, const VmState& vm,
                            const NodeBoot& host, ClusterTime now, std::optional<ClusterTime>& next,
                            bool& trial_chosen) {
  if (vm.holders.at(host).state != DomainState::paused_io_error || vm.next_stop > now) return false;
  const IoErrorBlocker blocker = disks.of(id, host);
  if (blocker.next) keep_earliest(next, *blocker.next);
  if (blocker.reason || (blocker.alone && trial_chosen)) return false;
  trial_chosen = trial_chosen || blocker.alone;
  return true;
}

// Returns the request if the VM has to leave its node. `alone` is set once a VM with an I/O error
// has been chosen to test the storage on another node; others that need this test then wait.
std::optional<RelocationRequest> relocation_request(const ClusterState& state, const VmId& id,
                                                    const VmState& vm, ClusterTime now,
                                                    IoErrorBlockers& disks,
                                                    std::optional<ClusterTime>& next,
                                                    bool& trial_chosen) {
  if (vm.operation || vm.stale_target || vm.restart_requested || !should_run(vm) ||
      vm.holders.size() != 1 || is_migrating_out(vm)) {
    return std::nullopt;
  }
  const auto& [host, observed] = *vm.holders.begin();
  const Member* member = synced_member(state, host.node);
  const bool here = member != nullptr && member->boot == host.boot && member->inventory_done &&
                    is_active(observed.state);
  const bool drained = state.nodes.at(host.node).maintenance;
  const bool io_error =
      here && relocates_for_io_error(disks, id, vm, host, now, next, trial_chosen);
  const std::optional<NodeId> home = failback_node(state, vm, host.node, now);
  if (!here || !(vm.migration.requested || drained || home || io_error)) return std::nullopt;
  auto rules = resolved(state, vm);
  if (!rules) return std::nullopt;
  if (io_error)
    return RelocationRequest{{id, host, Cause::io_error, false, {}}, std::move(*rules), {}};
  RelocationRequest result{
      {id, host, Cause::maintenance, rules->migration != MigrationPolicy::restart, {}},
      std::move(*rules),
      {}};
  if (vm.migration.requested) {
    result.relocation.cause = Cause::migrate_command;
    result.to = vm.migration.requested->to;
    // A VM on a drained node does not wait for a requested target that is unavailable.
    if (drained && result.to && node_exclusion(state, *result.to, now)) result.to.reset();
  } else if (!drained) {
    if (result.rules.migration != MigrationPolicy::live) return std::nullopt;
    result.to = home;
    result.relocation.cause = Cause::failback;
  }
  return result;
}

// Returns why the VM cannot relocate, regardless of the target.
std::optional<Notice> relocation_blocker(const ClusterState& cluster, const VmId& id,
                                         const RelocationRequest& request) {
  const VmState& vm = cluster.vms.at(id);
  if (auto pinned = overlay_blocker(cluster, id)) return pinned;
  // A VM is not stopped for a move if it could not start again (R31).
  if (request.relocation.cause == Cause::io_error ||
      request.rules.migration == MigrationPolicy::restart) {
    if (auto unsafe = disk_blocker(cluster, id, vm)) return unsafe;
  }
  if (request.relocation.cause == Cause::io_error)
    return std::nullopt;  // a paused VM can still be stopped
  if (request.rules.migration == MigrationPolicy::never) return notice::relocation_forbidden();
  const DomainState state = vm.holders.begin()->second.state;
  if (state == DomainState::running) return std::nullopt;
  if (auto paused = pause_reason(state)) return paused;
  return notice::relocation_guest_shutting_down();
}

// ---- the plan ----------------------------------------------------------------------------------

// Smaller keys relocate first.
auto relocation_key(const RelocationRequest& one) {
  return std::tuple(one.relocation.cause != Cause::migrate_command,
                    ~std::uint64_t{one.rules.priority}, ~one.rules.size.memory, one.relocation.vm);
}

class RelocationPlanner {
 public:
  RelocationPlanner(const ClusterState& state, ClusterTime now)
      : state_(state), now_(now), disks_(state, now) {}

  RelocationPlan run() {
    bool trial_chosen = false;
    for (const auto& [id, vm] : state_.vms) {
      count(vm);
      if (auto one = relocation_request(state_, id, vm, now_, disks_, plan_.next, trial_chosen)) {
        requests_.push_back(std::move(*one));
      }
    }
    if (requests_.empty()) return std::move(plan_);
    std::sort(requests_.begin(), requests_.end(),
              [](const RelocationRequest& a, const RelocationRequest& b) {
                return relocation_key(a) < relocation_key(b);
              });
    for (const RelocationRequest& one : requests_) {
      if (!relocation_blocker(state_, one.relocation.vm, one)) leaving_.insert(one.relocation.vm);
    }
    PlacementInput input(state_, now_);
    for (RelocationRequest& one : requests_) {
      decide(input, one);
      plan_.relocations.push_back(std::move(one.relocation));
    }
    return std::move(plan_);
  }

 private:
  // Counts a migration in progress on both of its nodes. If its outcome is unknown or its daemon is
  // gone, it may never end, so it does not use a slot.
  void count(const VmState& vm) {
    if (!vm.operation || !is_migration(vm.operation->kind) || vm.operation->unknown) return;
    if (synced_member(state_, vm.operation->executor.node) == nullptr) return;
    ++busy_[vm.operation->executor.node];
    if (vm.operation->migration->target != vm.operation->executor)
      ++busy_[vm.operation->migration->target.node];
  }

  [[nodiscard]] std::optional<Notice> slot_blocker(NodeId node) const {
    const auto& limit = state_.config.cluster.parallel_migrations_per_node;
    const auto busy = busy_.find(node);
    if (!limit || busy == busy_.end() || busy->second < *limit) return std::nullopt;
    return notice::relocation_waits_for_slot(node_name(state_, node), busy->second);
  }

  void decide(PlacementInput& input, RelocationRequest& one) {
    const VmState& vm = state_.vms.at(one.relocation.vm);
    if (auto reason = relocation_blocker(state_, one.relocation.vm, one)) {
      one.relocation.result = NoCandidate{std::move(reason), {}};
      return;
    }
    auto place = find_place(input, one, leaving_, disks_);
    if (auto* none = std::get_if<NoCandidate>(&place)) {
      one.relocation.result = std::move(*none);
      return;
    }
    const NodeId to = std::get<Chosen>(place).node;
    input.take(one.relocation.vm, one.rules.size, to);
    auto wait = slot_blocker(one.relocation.from.node);
    if (!wait) wait = slot_blocker(to);
    if (vm.migration.next > now_ && one.relocation.cause != Cause::io_error) {
      keep_earliest(plan_.next, vm.migration.next);
      wait = vm.migration.problem ? notice::relocation_backoff(vm.migration.problem)
                                  : notice::relocation_waits_for_stability();
    }
    if (wait) {
      one.relocation.result = Waits{to, WaitKind::delayed, std::move(*wait), {}};
      return;
    }
    ++busy_[one.relocation.from.node];
    ++busy_[to];
    one.relocation.result = Chosen{to};
  }

  const ClusterState& state_;
  ClusterTime now_;
  IoErrorBlockers disks_;
  std::vector<RelocationRequest> requests_;
  std::set<VmId> leaving_;
  FlatMap<NodeId, std::uint32_t> busy_;
  RelocationPlan plan_;
};

// Returns the members of the affinity group that can follow an operator's migration of one VM.
std::set<VmId> movable_group_members(const PlacementInput& input, const RelocationRequest& first) {
  std::set<VmId> all;
  for (const VmId& id : input.relations.of(first.relocation.vm).group) {
    const auto known = input.state.vms.find(id);
    if (known == input.state.vms.end()) continue;
    const VmState& vm = known->second;
    auto rules = resolved(input.state, vm);
    if (!rules || !should_run(vm) || vm.holders.size() != 1) continue;
    const RelocationRequest member{first.relocation, std::move(*rules), {}};
    if (!relocation_blocker(input.state, id, member)) all.insert(id);
  }
  return all;
}

// Returns the request for migrating an active VM, or why it cannot leave its node at all.
std::variant<RelocationRequest, NoCandidate> command_request(const ClusterState& state,
                                                             const VmId& vm,
                                                             std::optional<NodeId> to) {
  const VmState& known = state.vms.at(vm);
  auto rules = resolved(state, known);
  if (!rules) return NoCandidate{notice::placement_vm_undeclared(), {}};
  const bool live = rules->migration != MigrationPolicy::restart;
  RelocationRequest one{
      {vm, *active_on(known), Cause::migrate_command, live, {}}, std::move(*rules), to};
  if (auto reason = relocation_blocker(state, vm, one)) return NoCandidate{std::move(reason), {}};
  return one;
}

}  // namespace

RelocationPlan plan_relocations(const ClusterState& state, ClusterTime now) {
  return RelocationPlanner(state, now).run();
}

std::variant<Chosen, NoCandidate> find_destination(const ClusterState& state, const VmId& vm,
                                                   std::optional<NodeId> to, ClusterTime now) {
  const auto request = command_request(state, vm, to);
  if (const auto* none = std::get_if<NoCandidate>(&request)) return *none;
  const auto& one = std::get<RelocationRequest>(request);
  PlacementInput input(state, now);
  IoErrorBlockers disks(state, now);
  return find_place(input, one, movable_group_members(input, one), disks);
}

std::optional<NoCandidate> check_destination(const ClusterState& state, const VmId& vm, NodeId to,
                                             ClusterTime now) {
  const auto request = command_request(state, vm, to);
  if (const auto* none = std::get_if<NoCandidate>(&request)) return *none;
  const auto& one = std::get<RelocationRequest>(request);
  if (to == one.relocation.from.node) return NoCandidate{};
  PlacementInput input(state, now);
  IoErrorBlockers disks(state, now);
  const StartDemand demand = restrict_targets(input, one, movable_group_members(input, one), disks);
  return check_place(input, demand, to);
}

}  // namespace clusterd
