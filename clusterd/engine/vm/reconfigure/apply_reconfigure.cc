#include "clusterd/engine/vm/reconfigure/apply_reconfigure.h"

#include <utility>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/vm/constraints/capacity.h"
#include "clusterd/engine/vm/devices/declared_changes.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/devices/offline_growth.h"
#include "clusterd/engine/vm/reconfigure/change_rules.h"
#include "clusterd/notices/reconfigure.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

// Further tasks would use up their time in the hypervisor's queue.
constexpr std::size_t kReconfigurationsPerNode = 4;

const Reconfiguration* find_reconfiguration(const ClusterState& state, const VmId& id,
                                            const OpId& op) {
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end()) return nullptr;
  const auto& task = vm->second.live.task;
  return task && task->id == op ? &*task : nullptr;
}

// What the log shows about a device counts for more than a missing or a positive reply.
std::optional<Notice> change_failure(const VmState& vm, const std::string& key,
                                     const DeclaredChange& change, const ChangeFailure* reported) {
  const bool observed =
      change.disk_size != 0
          ? reported == nullptr
          : is_same_device(find_device(vm.definition.running, device_of_change(key)),
                           device_or_null(change.to));
  if (reported != nullptr && reported->error == ChangeError::failed)
    return notice::live_failed(reported->detail);
  if (observed) return std::nullopt;
  if (reported == nullptr) return notice::live_not_observed();
  return reported->error == ChangeError::unknown ? notice::live_no_reply()
                                                 : notice::live_not_released();
}

void end_reconfiguration(ClusterState& state, const ReconfigurationEnded& ended) {
  VmState& vm = state.vms.at(ended.vm);
  const Reconfiguration task = *std::exchange(vm.live.task, std::nullopt);
  TaskResult result{TaskOutcome::succeeded, {}};
  for (const auto& [key, change] : task.changes) {
    const ChangeFailure* reported =
        ended.failures.contains(key) ? &ended.failures.at(key) : nullptr;
    const auto failure = ended.declined ? std::nullopt : change_failure(vm, key, change, reported);
    const bool unsettled = failure && reported != nullptr && reported->error != ChangeError::failed;
    if (!key.starts_with(kOnlineKey)) vm.live.attempts[key] = {change, failure, unsettled};
    end_growth(vm, key, change, ended);
    if (!unsettled && !change.from && !writes_disk(vm.definition.running, change.to->source)) {
      vm.definition.disks.erase(change.to->source);
    }
    if (ended.declined) continue;
    const Notice what = describe_change(key, change);
    if (failure) {
      result.outcome = TaskOutcome::failed;
      result.notices.insert(result.notices.begin(),
                            notice::reconfigure_failed(vm.name, what, *failure));
      record(state, EventKind::alarm, task.executor.node, ended.vm, result.notices.front());
      continue;
    }
    const bool is_offline = vm.live.offline.contains(device_of_change(key));
    result.notices.push_back(is_offline ? notice::reconfigure_offline(vm.name, what)
                                        : notice::reconfigure_done(vm.name, what));
    if (change.disk_size != 0) vm.live.disk_sizes[key] = change.disk_size;
    // The history has the other changes from ReportDevices.
    if (key == kMemoryKey)
      record(state, EventKind::configuration, task.executor.node, ended.vm, result.notices.back());
  }
  if (ended.declined) result = {TaskOutcome::cancelled, {notice::reconfigure_not_due(vm.name)}};
  report_result(state, {task.id}, result.outcome, std::move(result.notices));
  update_pending_changes(state, vm);
  update_counted_size(state, vm);
}

std::optional<TaskObservation> observe_reconfiguration(const ClusterState& state,
                                                       const Task& task) {
  const Reconfiguration* open = find_reconfiguration(state, *task.vm, task.id.entry);
  if (open == nullptr) return std::nullopt;
  return TaskObservation{{TaskActivity::running, "", open->executor.node}, 2 * kReconfigureTimeout};
}

// A call to libvirt cannot be taken back.
std::optional<Notice> cancel_reconfiguration(ClusterState& state, const Task& task,
                                             CancelCause cause) {
  if (cause == CancelCause::command) return notice::task_is_finishing(task.id.str());
  ReconfigurationEnded ended{task.id.entry, *task.vm};
  for (const auto& [key, change] : state.vms.at(*task.vm).live.task->changes) {
    ended.failures[key] = {ChangeError::unknown};
  }
  end_reconfiguration(state, ended);
  return std::nullopt;
}

Notice describe_reconfiguration(const ClusterState& state, const Task& task, ClusterTime) {
  std::vector<std::string> keys;
  for (const auto& [key, change] : state.vms.at(*task.vm).live.task->changes) keys.push_back(key);
  return notice::reconfigure_progress(task.subject, keys);
}

}  // namespace

const TaskType kReconfigureTask{observe_reconfiguration, cancel_reconfiguration,
                                describe_reconfiguration};

std::vector<ReconfigureVm> plan_reconfigurations(const ClusterState& state) {
  std::map<NodeId, std::size_t> open;
  for (const auto& [id, vm] : state.vms.in(VmSet::changed)) {
    if (vm.live.task) ++open[vm.live.task->executor.node];
  }
  std::vector<ReconfigureVm> intents;
  for (const auto& [id, vm] : state.vms.in(VmSet::changed)) {
    if (vm.live.task) continue;
    std::size_t& count = open[vm.holders.begin()->first.node];
    if (count >= kReconfigurationsPerNode || due_changes(state, id).empty()) continue;
    ++count;
    intents.push_back({id});
  }
  return intents;
}

std::optional<Notice> on(ApplyContext& entry, const ReconfigureVm& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (!state.vms.contains(body.vm)) return notice::unknown_vm(body.vm.str());
  VmState& vm = state.vms.at(body.vm);
  const DeclaredChanges changes = due_changes(state, body.vm);
  if (vm.live.task || changes.empty()) return notice::reconfigure_not_due(vm.name);
  const NodeBoot host = *active_on(vm);
  const DomainFacts& domain = *effective_domain(state, vm);
  const std::set<std::string> exclusive = exclusive_disks(domain.devices);
  // From now on, the guest may get these disks and this size, whatever is declared later.
  for (const auto& [key, change] : changes) {
    if (key.starts_with(kOnlineKey)) continue;
    vm.live.attempts[key] = {change};
    begin_growth(state, vm, key, change);
    if (change.to && exclusive.contains(change.to->source))
      vm.definition.disks.insert(change.to->source);
    Resources size = possible_size(vm);
    if (key == kMemoryKey) {
      size.memory = saturating_sub(vm.definition.started_with.memory + change.to->memory,
                                   change.from->memory);
    }
    if (key == kVcpuKey) size.vcpus = change.to->vcpus;
    vm.live.reserved = larger_size(vm.live.reserved, size);
  }
  vm.live.task = {entry.id, host, synced_member(state, host.node)->incarnation, changes};
  open_task(state, TaskKind::reconfigure, vm.name, body.vm);
  update_pending_changes(state, vm);
  update_counted_size(state, vm);
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReconfigurationEnded& body) {
  const Reconfiguration* open = find_reconfiguration(entry.state, body.vm, body.op);
  if (open == nullptr || sending_member(entry) != open->executor) return notice::task_entry_stale();
  end_reconfiguration(entry.state, body);
  return std::nullopt;
}

void settle_reconfigurations(ClusterState& state) {
  for (const auto& [id, task] : state.tasks.open) {
    if (task.kind != TaskKind::reconfigure) continue;
    const Reconfiguration* open = find_reconfiguration(state, *task.vm, id.entry);
    if (open == nullptr) continue;
    const Member* member = member_of(state, open->executor.node);
    if (member == nullptr || member->incarnation != open->incarnation ||
        !std::as_const(state).vms.at(*task.vm).holders.contains(open->executor)) {
      state.vms.at(*task.vm).live.task.reset();
    }
  }
}

}  // namespace clusterd
