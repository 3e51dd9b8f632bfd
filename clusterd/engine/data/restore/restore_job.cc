#include "clusterd/engine/data/restore/restore_job.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/data/restore/restore_records.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/lifecycle/apply_vm.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// Returns whether the running guest has other disks than the destinations, because its declaration
// has changed since its start. Its bitmaps then do not describe the destinations.
bool runs_on_other_disks(const VmState& vm, const RestoreOrder& order) {
  return active_on(vm) && std::ranges::any_of(order.disks, [&](const auto& disk) {
           const auto* running =
               find_device(vm.definition.running, std::string(kDiskKey) + disk.first);
           return running == nullptr || running->source != disk.second.source;
         });
}

}  // namespace

std::optional<NodeBoot> restore_executor(const ClusterState& state, const VmId& id,
                                         ClusterTime now) {
  if (now < state.vms.at(id).disks.restore->next_try) return std::nullopt;
  const auto chosen = choose_restore_executor(state, id, now);
  const auto* host = std::get_if<NodeBoot>(&chosen);
  return host == nullptr ? std::nullopt : std::optional(*host);
}

void begin_restore(ApplyContext& entry, const VmId& id, const NodeBoot& executor) {
  ClusterState& state = entry.state;
  VmState& vm = state.vms.at(id);
  VmRestore& restore = *vm.disks.restore;
  const std::set<std::string> disks = destinations_of(restore.order);
  // The restore has ended with the first failure of its merge.
  const Task* task = find_open_task(state, {restore.task});
  if (task == nullptr || task->result) {
    restore.task = open_task(state, TaskKind::merge, vm.name, id).entry;
  }
  restore.waiting = false;
  restore.boot.reset();
  restore.was_partial =
      std::ranges::any_of(disks, [&](const std::string& disk) { return is_partial(state, disk); });
  restore.found_guest = active_on(vm) && !restore.overlay_node;
  restore.marked.clear();
  for (const std::string& disk : disks) {
    if (state.partial_disks.insert(disk).second) restore.marked.insert(disk);
  }
  vm.generation = vm.generation.next();
  vm.holders.try_emplace(executor);
  vm.disks.changed_blocks.clear();
  vm.definition.disks.insert(disks.begin(), disks.end());
  vm_storage().claim(state, vm, executor.node);
  // The time that a job takes depends on the size of the disks, so this operation has no deadline.
  vm.operation = new_operation(entry, VmOpKind::restore, executor, Cause::desired, Duration(0));
  // The writer and the partial disks must be known even after all other nodes crash.
  demand_durable(state);
}

RestoreDispatch restore_dispatch(const ClusterState& state, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  const VmRestore& restore = *vm.disks.restore;
  const NodeId node = vm.operation->executor.node;
  // Otherwise a majority that has never seen this restore could form, and start the VM (R8).
  if (view_blocker(state)) return std::monostate{};
  if (vm.holders.size() != 1) return notice::start_found_other_holder();
  if (auto problem = check_order(state, id, restore.order)) return std::move(*problem);
  if (auto held = vm_storage().held_elsewhere(state, vm, node, VmRun::current)) {
    return std::move(*held);
  }
  return RestoreTask{
      .order = restore.order,
      .firmware = vm.firmware.files,
      .was_partial = restore.was_partial || runs_on_other_disks(vm, restore.order),
      .resume = restore.overlay_node.has_value(),
      .since = restore.since,
      .has_exclusive_resource = has_exclusive(state.config, vm.definition.resources)};
}

void end_restore(ClusterState& state, const VmId& id, std::optional<Notice> failure,
                 bool untouched) {
  VmOperation& operation = *state.vms.at(id).operation;
  operation.kind = VmOpKind::restore_cleanup;
  if (failure) {
    fail_restore(state, id, *failure, untouched);
  } else if (state.vms.at(id).disks.restore->overlay_node) {
    complete_restore(state, id, operation.executor.node);
  } else {
    // The disks stay partial until the firmware files that belong to them are in the log (R32).
    operation.kind = VmOpKind::restore_finish;
    if (state.vms.at(id).disks.restore->order.is_revert()) keep_snapshots_usable(state, id);
    ++state.vms.at(id).disks.lineage;
  }
}

bool withdraw_restore(ClusterState& state, const VmId& id) {
  const VmRestore* restore = find_restore(state, id);
  if (restore == nullptr || !restore->waiting || restore->overlay_node) return false;
  Task* task = find_open_task(state, {restore->task});
  fail_restore(state, id, notice::restore_withdrawn(), true);
  if (task != nullptr) task->result->outcome = TaskOutcome::cancelled;
  return true;
}

}  // namespace clusterd
