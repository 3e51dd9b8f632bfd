#include "clusterd/engine/data/backup/apply_backups.h"

#include <algorithm>
#include <string>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/engine/data/backup/auto_tests.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/job_tasks.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/backup/schedule.h"
#include "clusterd/engine/data/backup/slots.h"
#include "clusterd/engine/data/backup/snapshot_jobs.h"
#include "clusterd/engine/data/restore/restore_job.h"
#include "clusterd/engine/data/restore/restore_records.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

bool is_point_name(const std::string& name) {
  return name.size() <= kPointNameLimit && !name.starts_with('-') && is_plain_text(name);
}

std::optional<Notice> queue_job(ApplyContext& entry, const BackupCommandEntry& body) {
  ClusterState& state = entry.state;
  const BackupTask& task = body.task;
  if (task.kind == BackupJobKind::restore || is_snapshot_job(task.kind) || task.automatic ||
      task.without_copy) {
    return notice::backup_task_invalid(yaml_value(task.kind));
  }
  if (auto problem = task_problem(state, task)) return problem;
  for (const std::string* name : {&task.point, &task.point_name}) {
    if (!is_point_name(*name)) return notice::backup_point_name_invalid(*name);
  }
  auto& jobs = state.backups.jobs;
  std::size_t queued = 0;
  for (const auto& [id, job] : jobs) {
    // A command has at most one job.
    if (job.requested && job.command == body.command) {
      entry.task = TaskId{id};
      return std::nullopt;
    }
    if (!job.run) ++queued;
  }
  if (queued >= kQueuedJobLimit) return notice::backup_queue_full(kQueuedJobLimit);
  jobs[entry.id] = BackupJob{task, true, state.time, std::nullopt, body.command};
  jobs[entry.id].extra = body.authorized_for.has_value();
  entry.task = open_task(state, task_kind(task), subject_of(state, task), task.vm);
  record(state, EventKind::backup, std::nullopt, task.vm,
         notice::backup_job_queued(entry.id.str(), yaml_value(task.kind), subject_of(state, task)));
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> cancel_jobs(ClusterState& state, const BackupCommandEntry& body) {
  const std::optional<VmId>& vm = body.task.vm;
  if (const Task* task = vm ? nullptr : find_open_task(state, {*body.cancel});
      task != nullptr && (task->kind == TaskKind::restore || task->kind == TaskKind::merge ||
                          task->kind == TaskKind::revert)) {
    if (auto rejection = kRestoreTask.cancel(state, *task, CancelCause::command)) return rejection;
    record(state, EventKind::command, task->status->node, task->vm,
           task_notice(notice::task_cancelling, *task));
    demand_durable(state);
    return std::nullopt;
  }
  bool found = false;
  for (auto next = state.backups.jobs.begin(); next != state.backups.jobs.end();) {
    auto& [id, job] = *next++;
    if (vm ? job.task.vm != vm : id != body.cancel) continue;
    found = true;
    if (job.run) {
      record(state, EventKind::backup, job.run->executor.node, job.task.vm,
             notice::backup_job_cancelling(yaml_value(job.task.kind), subject_of(state, job.task)));
    }
    cancel_job(state, id, BackupError::cancelled);
  }
  if (vm && withdraw_restore(state, *vm)) found = true;
  if (!found) {
    return vm ? notice::backup_no_jobs(subject_of(state, body.task))
              : notice::backup_job_unknown(body.cancel->str());
  }
  demand_durable(state);
  return std::nullopt;
}

// A restore can fail in clusterctl, before it has a job.
std::optional<Notice> report_damage(ClusterState& state, const BackupTask& task) {
  if (!state.backups.repositories.contains(task.repository)) {
    return notice::repository_unknown(task.repository);
  }
  record_damage(state, task.repository, task.point, 0);
  record(state, EventKind::backup_failed, std::nullopt, std::nullopt,
         notice::backup_damage_reported(task.repository, task.point));
  demand_durable(state);
  return std::nullopt;
}

// Returns whether the intent is for a job that is requested or due.
bool is_wanted(const ClusterState& state, const StartBackupJob& body) {
  const BackupTask& task = body.task;
  if (body.queued) {
    const auto job = state.backups.jobs.find(*body.queued);
    return job != state.backups.jobs.end() && !job->second.run && job->second.task == task;
  }
  if (task.kind == BackupJobKind::restore) {
    const VmRestore* restore = find_restore(state, *task.vm);
    return restore != nullptr && restore->order.point == task.point &&
           restore->order.repository == task.repository;
  }
  auto next = next_job(state, task);
  if (next && next->task.automatic) next->task.without_copy = task.without_copy;
  return next && next->task == task && next->earliest(state.time) == state.time;
}

std::optional<Notice> check_job_intent(const ApplyContext& entry, const StartBackupJob& body) {
  const ClusterState& state = entry.state;
  const BackupTask& task = body.task;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (auto problem = task_problem(state, task)) return problem;
  if (!is_wanted(state, body)) return notice::backup_job_stale();
  if (auto blocker = task_blocker(state, task)) return blocker;
  if (!can_take_jobs(state, body.on)) return notice::backup_no_node();
  const Slots slots(state);
  if (auto blocker = slots.repository_blocker(task)) return blocker;
  if (!slots.has_room(task, body.on.node)) {
    return notice::backup_node_busy(node_name(state, body.on.node));
  }
  if (task.kind == BackupJobKind::restore) return check_restore_intent(state, *task.vm, body.on);
  if (task.kind != BackupJobKind::backup && !is_snapshot_job(task.kind)) return std::nullopt;
  const VmState& vm = state.vms.at(*task.vm);
  if (vm.generation != body.generation) return notice::stale_generation(vm.name);
  if (vm.holders.contains(body.on)) return std::nullopt;
  if (!vm.holders.empty()) return notice::backup_job_stale();
  const auto excluded = hard_exclusion(state, vm, body.on.node, NodePurpose::read);
  return excluded ? std::optional(describe(*excluded)) : std::nullopt;
}

// Without an agent, nothing could ever prove that the guest is thawed. An older intent stays,
// because the evidence about this job would prove nothing about the older one.
void record_freeze_intent(ClusterState& state, const BackupTask& task, const OpId& job) {
  const VmId& vm = *task.vm;
  const Quiesce quiesce = quiesce_for(state, task);
  const bool has_agent = state.vms.at(vm).holders.begin()->second.agent;
  if (quiesce == Quiesce::require || (quiesce == Quiesce::attempt && has_agent)) {
    state.backups.freezes.try_emplace(vm, FreezeIntent{job, state.time});
  }
}

// Every backup postpones the scheduled one, so one point in each interval must take its place.
bool needs_regular_point(const ClusterState& state, const VmId& vm) {
  const BackupPolicy* policy = backup_policy(state, vm);
  const auto backups = state.backups.vms.find(vm);
  return policy != nullptr && policy->every != Duration(0) && backups != state.backups.vms.end() &&
         state.time >= backups->second.regular_at + policy->every;
}

// Returns the running job that the sender's boot executes, or nullptr.
BackupJob* job_of_sender(ApplyContext& entry, const OpId& id) {
  const auto job = entry.state.backups.jobs.find(id);
  if (job == entry.state.backups.jobs.end() || !job->second.run) return nullptr;
  return sending_member(entry) == job->second.run->executor ? &job->second : nullptr;
}

// A job that only reads the VM's disks needs no fence: its point is whole or absent (D2), and
// restic locks the repository. A restore writes them, so it stays open while its executor may be
// alive (D6).
bool has_lost_executor(const ClusterState& state, const BackupJob& job) {
  const BackupRun& run = *job.run;
  if (is_dead(state, run.executor)) return true;
  if (job.writes_disks()) {
    const auto vm = state.vms.find(*job.task.vm);
    return vm == state.vms.end() || !vm->second.operation || vm->second.operation->id != run.intent;
  }
  const Member* member = member_of(state, run.executor.node);
  if (member == nullptr) return true;
  // A member whose Hello is late may be the same daemon, which then still runs the job (J1).
  return member->boot != BootId{} && member->incarnation != run.incarnation;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const BackupCommandEntry& body) {
  if (body.damaged) return report_damage(entry.state, body.task);
  return body.cancel ? cancel_jobs(entry.state, body) : queue_job(entry, body);
}

std::optional<Notice> on(ApplyContext& entry, const StartBackupJob& body) {
  if (auto rejection = check_job_intent(entry, body)) return rejection;
  ClusterState& state = entry.state;
  const OpId id = body.queued.value_or(entry.id);
  BackupJob& job =
      state.backups.jobs.try_emplace(id, BackupJob{body.task, false, state.time}).first->second;
  job.run = BackupRun{entry.id, body.on, state.view.member(body.on.node).incarnation, state.time,
                      body.generation};
  BackupTask& task = job.task;
  if (!body.queued && task.kind != BackupJobKind::restore) {
    open_task(state, task_kind(task), subject_of(state, task), task.vm);
  }
  if (task.kind == BackupJobKind::backup) {
    task.point = new_point_id(state);
    if (needs_regular_point(state, *task.vm)) job.extra = false;
    job.run->active = !state.vms.at(*task.vm).holders.empty();
    if (job.run->active) record_freeze_intent(state, task, id);
  } else if (task.kind == BackupJobKind::copy) {
    // A point that is sealed from now on needs another copy.
    const BackupSeries* stored =
        series_of(state, {BackupJobKind::backup, task.vm, task.repository});
    task.point = stored && stored->success ? stored->success->task.point : std::string();
  } else if (task.kind == BackupJobKind::restore) {
    begin_restore(entry, *task.vm, body.on);
  } else if (is_snapshot_job(task.kind)) {
    job.run->active = !state.vms.at(*task.vm).holders.empty();
    job.run->active ? record_freeze_intent(state, task, id) : begin_snapshot_operation(entry, job);
  }
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportBackupJob& body) {
  BackupJob* job = job_of_sender(entry, body.job);
  if (job == nullptr) return notice::backup_job_stale();
  job->run->progress = body.progress;
  if (body.disks_read && has_stayed_stopped(entry.state, *job)) {
    job->run->may_seal = true;
    job->run->seal_index = entry.id.index;
  }
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const EndBackupJob& body) {
  ClusterState& state = entry.state;
  const BackupJob* job = job_of_sender(entry, body.job);
  if (job == nullptr) return notice::backup_job_stale();
  const BackupTask task = job->task;
  BackupResult result = body.result;
  // A capture can fail because of the stop that preempts it, before the cancellation arrives.
  if (result.error && job->run->cancelled) result.error = job->run->cancelled;
  if (state.feature_level < kAutoTestLevel) result.read_back.reset();
  if (task.automatic) result = evaluate_auto_test(state, task, std::move(result));
  const NodeId node = job->run->executor.node;
  if (task.kind == BackupJobKind::backup && !result.error && !job->extra &&
      state.backups.vms.contains(*task.vm)) {
    state.backups.vms.at(*task.vm).regular_at = job->run->since;
  }
  result.devices.clear();
  result.larger_disks.clear();
  if (!is_snapshot_job(task.kind)) {
    result.snapshot_disks.clear();
  } else if (job->writes_disks()) {
    state.vms.at(*task.vm).operation->kind = VmOpKind::restore_cleanup;
  }
  const BackupOutcome outcome = close_job(state, body.job, result);
  if (task.kind == BackupJobKind::restore) {
    if (body.result.error == BackupError::repository_damaged) {
      record_damage(state, task.repository, task.point,
                    find_restore(state, *task.vm)->order.disks.size());
    }
    record_restored_devices(state, *task.vm, node, body.result.devices);
    record_larger_disks(state, *task.vm, node, body.result.larger_disks);
    std::optional<Notice> failure = body.reason;
    if (result.error && !failure && task.concerns_snapshot()) failure = snapshot_failure(result);
    if (result.error && !failure) failure = describe_outcome(state, outcome).front();
    Task* restore = find_open_task(state, {find_restore(state, *task.vm)->task});
    end_restore(state, *task.vm, std::move(failure), result.untouched);
    if (result.error && restore != nullptr) restore->result->outcome = task_outcome(result);
  }
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportThawed& body) {
  if (!sending_member(entry)) return notice::sender_not_member();
  auto& freezes = entry.state.backups.freezes;
  const auto intent = freezes.find(body.vm);
  if (intent == freezes.end() || intent->second.job != body.job) return notice::backup_job_stale();
  freezes.erase(intent);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportRepositories& body) {
  ClusterState& state = entry.state;
  const Member* member = synced_member(state, entry.sender);
  if (member == nullptr) return notice::sender_not_synced();
  if (member->incarnation != entry.message.incarnation) return notice::sender_not_member();
  state.nodes.at(entry.sender).checks.repositories_completed = body.completed;
  for (const auto& [name, check] : body.repositories) {
    const auto record = state.backups.repositories.find(name);
    if (record == state.backups.repositories.end()) continue;
    auto& nodes = record->second.nodes;
    std::erase_if(nodes, [&](const auto& node) { return !state.nodes.contains(node.first); });
    nodes[entry.sender] = check;
  }
  return std::nullopt;
}

void settle_backups(ClusterState& state) {
  begin_auto_tests(state);
  for (auto next = state.backups.jobs.begin(); next != state.backups.jobs.end();) {
    auto& [id, job] = *next++;
    if (!job.run) {
      if (task_problem(state, job.task)) close_job(state, id, {BackupError::cancelled});
    } else if (has_lost_executor(state, job)) {
      close_job(state, id, {job.run->cancelled.value_or(BackupError::interrupted)});
    } else if (!job.run->cancelled && must_yield(state, job)) {
      job.run->cancelled = BackupError::preempted;
    }
  }
  forget_deleted_snapshots(state);
  // A freeze ends with its QEMU. A held VM may still be running outside the cluster.
  std::erase_if(state.backups.freezes, [&](const auto& intent) {
    const auto vm = state.vms.find(intent.first);
    return vm == state.vms.end() || (vm->second.holders.empty() && !vm->second.hold);
  });
}

std::vector<Finding> check_repositories_in_use(const ClusterState& state,
                                               const Configuration& next) {
  std::vector<Finding> findings;
  for (const auto& [name, repository] : state.config.repositories) {
    const auto after = next.repositories.find(name);
    if (after != next.repositories.end() && after->second.location == repository.location) continue;
    const std::string path = "repositories." + name;
    for (const auto& [id, job] : state.backups.jobs) {
      if (!job.run || !uses_repository(job.task, name)) continue;
      findings.push_back({path, notice::repository_in_use(name, id.str())});
    }
    // The operator may have to correct the location for a restore that cannot reach it.
    const VmState* restored = restore_waiting_for(state, name);
    if (restored != nullptr && after == next.repositories.end()) {
      findings.push_back({path, notice::backup_vm_restoring(restored->name)});
    }
  }
  return findings;
}

}  // namespace clusterd
