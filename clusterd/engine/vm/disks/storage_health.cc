#include "clusterd/engine/vm/disks/storage_health.h"

#include <algorithm>

#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/readiness/needs.h"

namespace clusterd {
namespace {

bool is_disk_check_stuck(const ClusterState& state, const VmState& vm, NodeId node) {
  return std::ranges::any_of(vm.readiness.unready.get(node), [&](const NeedProblem& problem) {
    if (problem.cause != CheckCause::timeout && problem.cause != CheckCause::unreachable) {
      return false;
    }
    const auto need = needs_of(state, vm).extract(problem.need);
    return need &&
           (needs_same_storage(need.mapped()) || need.mapped().kind == NeedKind::network_disk);
  });
}

}  // namespace

bool has_disk_problem(const ClusterState& state, const VmId& id, NodeId node) {
  const VmState& vm = state.vms.at(id);
  if (const auto host = active_on(vm); host && host->node == node) {
    if (vm.holders.at(*host).state == DomainState::paused_io_error) return true;
    const auto fails = [](const auto& disk) { return disk.second.io != DiskIo::ok; };
    if (std::ranges::any_of(current_disks(state, id), fails)) return true;
  }
  return is_disk_check_stuck(state, vm, node);
}

StorageHealth storage_health(const ClusterState& state, const VmId& id, NodeId node) {
  const VmState& vm = state.vms.at(id);
  if (lost_storage(state, vm, node) != nullptr || has_disk_problem(state, id, node)) {
    return StorageHealth::hung;
  }
  StorageHealth health = StorageHealth::unknown;
  for (const auto& [name, status] : state.nodes.at(node).storages) {
    if (!uses_storage(state, vm, name)) continue;
    if (!status.problem.empty()) return StorageHealth::unknown;
    health = StorageHealth::sound;
  }
  return health;
}

}  // namespace clusterd
