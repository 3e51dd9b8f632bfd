#include "clusterd/engine/data/test_copies/test_memory.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/capacity.h"

namespace clusterd {
namespace {

std::uint64_t memory_of_copies(const ClusterState& state, NodeId node) {
  Demand copies;
  for (const auto& [id, job] : state.backups.jobs) {
    if (job.task.kind != BackupJobKind::test || !job.run || job.run->executor.node != node)
      continue;
    if (job.task.without_copy) continue;
    const auto vm = state.vms.find(*job.task.vm);
    if (vm != state.vms.end()) copies.add(vm->second.size);
    if (job.task.automatic) copies.add({.memory = margin_of_auto_copy(state, node)});
  }
  for (const auto& [plan, tests] : state.sites.tests) {
    if (!tests.open || tests.open->executor.node != node || !state.sites.plans.contains(plan))
      continue;
    for (const VmId& id : vms_under_test(state, plan)) copies.add(state.vms.at(id).size);
  }
  return copies.memory;
}

}  // namespace

std::vector<VmId> vms_under_test(const ClusterState& state, const std::string& plan) {
  std::vector<std::pair<std::int64_t, VmId>> ranked;
  for (const auto& [id, member] : state.sites.plans.at(plan).vms) {
    const auto vm = state.vms.find(id);
    if (vm == state.vms.end() || vm->second.tombstone) continue;
    if (vm->second.commanded.value_or(vm->second.declared) != DesiredState::running) continue;
    const auto* priority =
        effective_value(state.config, *vm_declaration(state, vm->second), &VmPolicy::priority);
    ranked.emplace_back(-std::int64_t{priority ? *priority : kDefaultPriority}, id);
  }
  std::sort(ranked.begin(), ranked.end());
  std::vector<VmId> vms;
  for (const auto& [rank, id] : ranked) vms.push_back(id);
  return vms;
}

std::uint64_t memory_of_plan_test(const ClusterState& state, const std::string& plan) {
  Demand copies;
  for (const VmId& id : vms_under_test(state, plan)) copies.add(state.vms.at(id).size);
  return copies.memory;
}

std::uint64_t memory_for_new_copies(const ClusterState& state, NodeId node) {
  return saturating_sub(capacity_of(state, node).memory_free(), memory_of_copies(state, node));
}

std::uint64_t margin_of_auto_copy(const ClusterState& state, NodeId node) {
  const NodeCapacity capacity = capacity_of(state, node);
  return capacity.margin + capacity.margin_per_vm;
}

bool copies_must_yield(const StepContext& context) {
  const NodeId node = context.self().node;
  return !context.index().busy.empty() &&
         capacity_of(context.state(), node).memory_free() < memory_of_copies(context.state(), node);
}

}  // namespace clusterd
