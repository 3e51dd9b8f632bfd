#include "clusterd/engine/cluster/fencing/stuck_start.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/hung_libvirt.h"

namespace clusterd {
namespace {

bool is_stuck_on(const ClusterState& state, const VmState& vm, NodeId node) {
  return vm.operation && vm.operation->executor.node == node &&
         is_stuck_start(state, *vm.operation);
}

bool has_stuck_start(const ClusterState& state, NodeId node) {
  return std::ranges::any_of(state.vms.in(VmSet::busy),
                             [&](const auto& vm) { return is_stuck_on(state, vm.second, node); });
}

// Returns the work that `fence_if_idle` protects on this node, or nullopt.
std::optional<Notice> protected_work(const ClusterState& state, NodeId id) {
  if (state.config.cluster.conditions.on_stuck_start == OnStuckStart::fence) return std::nullopt;
  const Member* member = member_of(state, id);
  if (member != nullptr && !member->inventory_done) return notice::stuck_start_domains_unknown();
  for (const auto& [vm_id, vm] : state.vms.on(id)) {
    if (!is_stuck_on(state, vm, id)) return notice::stuck_start_other_domain(vm.name);
  }
  const auto& undeclared = state.nodes.at(id).facts.undeclared;
  if (!undeclared.empty()) return notice::stuck_start_other_domain(undeclared.begin()->second.name);
  for (const auto& [job_id, job] : state.backups.jobs) {
    if (job.run && job.run->executor.node == id) return notice::stuck_start_backup_job();
  }
  for (const auto& [name, plan] : state.sites.plans) {
    if (plan.receiving_node && plan.receiving_node->node == id) {
      return notice::stuck_start_receives_plan(name);
    }
  }
  return std::nullopt;
}

// A fault of the storage or of the VM makes its start hang on every node. Fencing one node after
// another would not help.
std::optional<Notice> common_cause_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  static constexpr Duration kWindow{3600000};
  std::size_t deaths = 0;
  for (const auto& [other, node] : state.nodes) {
    if (other != id && synced_member(state, other) != nullptr && has_stuck_start(state, other)) {
      return notice::stuck_start_on_other_node(node_name(state, other));
    }
    for (const auto& [boot, death] : node.dead) {
      if (death.for_drill) continue;
      if ((death.cause != DeathCause::new_boot || death.announced) && now - death.at < kWindow)
        ++deaths;
    }
  }
  if (deaths >= 2) return notice::stuck_start_recent_deaths();
  return std::nullopt;
}

std::optional<Notice> stuck_start_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  if (node.maintenance || node.clean_shutdown) return notice::stuck_start_maintenance();
  if (auto work = protected_work(state, id)) return work;
  if (auto blocker = member_fence_blocker(state, id, now)) return blocker;
  return common_cause_blocker(state, id, now);
}

}  // namespace

bool is_stuck_start(const ClusterState& state, const VmOperation& operation) {
  return operation.kind == VmOpKind::start &&
         (operation.unknown || !state.nodes.at(operation.executor.node).facts.problem.empty());
}

std::optional<PendingFence> stuck_start_fence(const ClusterState& state, NodeId id,
                                              ClusterTime now) {
  const ConditionSettings& settings = state.config.cluster.conditions;
  if (settings.on_stuck_start == OnStuckStart::alert) return std::nullopt;
  const NodeState& node = state.nodes.at(id);
  const Member* member = synced_member(state, id);
  if (node.loss || member == nullptr || member->boot != node.boot) return std::nullopt;
  std::optional<ClusterTime> due;
  for (const auto& [vm_id, vm] : state.vms.in(VmSet::busy)) {
    if (!is_stuck_on(state, vm, id)) continue;
    // After a fence that failed or was cancelled, the timeout begins again.
    const ClusterTime since = std::max(vm.operation->deadline, node.settle_until);
    // libvirt may reject new connections while it still works on a slow start.
    keep_earliest(due,
                  std::max(since + settings.stuck_start_timeout,
                           vm.operation->unknown ? ClusterTime{}
                                                 : vm.operation->since + start_timeout(state, vm)));
  }
  if (!due) return std::nullopt;
  // When a storage returns that all nodes had lost, this node may be a little later than others. It
  // then also needs time to query the outcome again.
  for (const auto& [other, peer] : state.nodes) {
    due = std::max(*due, peer.storage_recovered_at + settings.stuck_start_timeout);
  }
  return PendingFence{*due, stuck_start_blocker(state, id, now)};
}

void note_libvirt_change(ClusterState& state, NodeId id) {
  std::vector<VmId> starts;
  for (const auto& [vm_id, vm] : state.vms.in(VmSet::busy)) {
    const auto& open = vm.operation;
    if (open && open->kind == VmOpKind::start && open->executor.node == id && !open->unknown) {
      starts.push_back(vm_id);
    }
  }
  for (const VmId& vm_id : starts) {
    VmState& vm = state.vms.at(vm_id);
    const bool stuck = is_stuck_start(state, *vm.operation);
    vm.operation->deadline = state.time + (stuck ? Duration(0) : start_timeout(state, vm));
  }
}

}  // namespace clusterd
