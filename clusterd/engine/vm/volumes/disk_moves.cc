#include "clusterd/engine/vm/volumes/disk_moves.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/move_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/engine/vm/volumes/group_changes.h"
#include "clusterd/engine/vm/volumes/move_rules.h"
#include "clusterd/engine/vm/volumes/surveys.h"
#include "clusterd/engine/vm/volumes/volumes.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/notices/disk_moves.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/notices/volumes.h"

namespace clusterd {
namespace {

constexpr std::uint32_t kMoveRestarts = 5;

void end_move(ClusterState& state, OpId id, std::optional<Notice> warning = std::nullopt) {
  const VolumeJob job = std::move(state.volumes.jobs.extract(id).mapped());
  const MoveState& move = *job.move;
  const std::string& vm = job.order.vm;
  const std::string& target = job.order.move->target;
  const std::string from = move.from.str();
  const std::string to = job.order.volume.str();
  TaskResult result{TaskOutcome::cancelled, {notice::disk_move_cancelled(vm, target, from)}};
  if (move.switched) {
    result = {TaskOutcome::succeeded, {notice::disk_moved(vm, target, from, to)}};
  } else if (move.failure) {
    result = {TaskOutcome::failed, {notice::disk_move_failed(vm, target, from, to, *move.failure)}};
  }
  if (warning) {
    result.notices.push_back(move.switched ? notice::disk_move_not_marked(from, to, *warning)
                                           : notice::disk_move_left_volume(to, *warning));
  }
  for (const Notice& line : result.notices) {
    record(state, EventKind::configuration, std::nullopt, job.order.move->vm, line);
  }
  report_result(state, {id}, result.outcome, std::move(result.notices));
  demand_durable(state);
}

void enter_phase(VolumeJob& job, MovePhase phase) {
  job.move->phase = phase;
  job.move->active = job.move->yields = job.move->outdated = false;
  job.resumed = false;
  job.unable.clear();
  job.detail.clear();
}

void give_up_move(VolumeJob& job, Notice cause) {
  if (!job.cancelled && !job.move->failure) job.move->failure = std::move(cause);
}

void restart_move(VolumeJob& job) {
  if (++job.move->restarts > kMoveRestarts) {
    give_up_move(job, notice::disk_move_interrupted(job.move->restarts));
  }
  enter_phase(job, MovePhase::create);
}

// The VM's disk is the new volume from now on.
void record_switch(ClusterState& state, VolumeJob& job) {
  MoveState& move = *job.move;
  move.switched = true;
  auto& records = state.volumes.records;
  records.insert_or_assign(job.order.volume,
                           Volume{job.order.source, job.order.vm, move.size, state.time});
  if (records.contains(move.from)) {
    Volume old = records.at(move.from);
    old.vm = vm_name(state, job.order.move->vm);
    old.successor = job.order.volume;
    records.insert_or_assign(move.from, std::move(old));
  }
  spoil_snapshots_of(state, move.source);
  outdate_surveys(state);
  demand_durable(state);
}

// The new volume may have the name of an earlier one.
void forget_earlier_volume(VmState& vm, const RunningDevice& device) {
  for (const Need& need : device.facts->needs) {
    vm.readiness.uses.written.erase(digest_of(need.name));
    vm.readiness.storage.disks.erase(digest_of(need.name));
  }
}

// Returns whether anything but the QEMU that makes the copy may have written the old volume.
bool is_copy_outdated(const ClusterState& state, const VolumeJob& job) {
  const auto found = state.vms.find(job.order.move->vm);
  if (found == state.vms.end()) return true;
  const VmState& vm = found->second;
  if (!job.move->active) return !vm.holders.empty() || vm.operation || vm.hold;
  if (!vm.holders.contains(job.run->executor)) return true;
  if (!vm.operation) return false;
  const VmOpKind kind = vm.operation->kind;
  return kind == VmOpKind::start || kind == VmOpKind::migrate_finish || is_disk_job(kind);
}

// An administrator can pivot the block job, or resume the guest after the pivot (R31).
bool has_switched_by_itself(const ClusterState& state, const VolumeJob& job) {
  const auto vm = state.vms.find(job.order.move->vm);
  if (job.move->phase == MovePhase::check || vm == state.vms.end()) return false;
  const DomainFacts* next = effective_domain(state, vm->second);
  const auto is_switched = [&](const Signatures& devices) {
    const DeviceSignature* disk =
        find_device(devices, std::string(kDiskKey) + job.order.move->target);
    return disk != nullptr && is_same_disk(disk->source, job.order.source);
  };
  return is_switched(vm->second.definition.running) && next != nullptr &&
         is_switched(next->signatures);
}

// Returns why the job cannot get its new volume, or nullopt.
std::optional<Notice> destination_obstacle(const ClusterState& state, const VolumeJob& job) {
  const VolumeName& volume = job.order.volume;
  // An administrator has attached the outdated volume since the command, so it may have new data.
  if (job.move->phase == MovePhase::check && state.volumes.records.contains(volume) &&
      !state.volumes.records.at(volume).successor) {
    return notice::disk_move_volume_exists(volume.str());
  }
  for (const auto& [node, survey] : state.volumes.surveys) {
    if (job.move->phase != MovePhase::check || !survey.dependents.contains(volume)) continue;
    return notice::volume_is_base(volume.str(), survey.dependents.at(volume), "");
  }
  // The VM has been started on a node that was passed over.
  const auto host = active_on(state.vms.at(job.order.move->vm));
  if (!host || !job.unable.contains(host->node)) return std::nullopt;
  return notice::disk_move_error(node_name(state, host->node), job.detail);
}

void follow_vm(ClusterState& state, VolumeJob& job) {
  MoveState& move = *job.move;
  if (!move.switched && has_switched_by_itself(state, job)) record_switch(state, job);
  if (!move.switched && move.phase != MovePhase::settle) {
    std::optional<Notice> problem = move_problem(state, *job.order.move, move);
    if (!problem && !job.run) problem = destination_obstacle(state, job);
    if (problem) give_up_move(job, std::move(*problem));
  }
  if (!is_copying(job)) return;
  move.outdated = is_copy_outdated(state, job);
  move.yields = move.yields || move.outdated ||
                std::as_const(state).vms.at(job.order.move->vm).operation.has_value();
}

// Takes a job without an open attempt, which may end.
void continue_move(ClusterState& state, const OpId& id, VolumeJob& job) {
  const MoveState& move = *job.move;
  // The move may have ended long ago, and its new volume be in use (R10).
  if (job.since < state.untrusted_since) {
    give_up_move(job, notice::disk_move_earlier_state());
    const bool has_volume = move.phase != MovePhase::check;
    return end_move(state, id,
                    has_volume ? std::optional(notice::disk_move_earlier_state()) : std::nullopt);
  }
  if (move.phase == MovePhase::copy && job.resumed && !move.switched) restart_move(job);
  if (move.phase == MovePhase::settle || !(move.switched || move.failure || job.cancelled)) return;
  if (move.phase == MovePhase::check) return end_move(state, id);
  enter_phase(job, MovePhase::settle);
}

// ---- The task ----

std::optional<TaskObservation> observe_move(const ClusterState& state, const Task& task) {
  const auto found = state.volumes.jobs.find(task.id.entry);
  if (found == state.volumes.jobs.end()) return std::nullopt;
  const VolumeJob& job = found->second;
  const MoveState& move = *job.move;
  if (move.phase == MovePhase::check && !job.run) {
    // A queue of large disks can take days, and the moves before this one have deadlines.
    const auto takes_slot = [](const auto& other) { return has_move_slot(other.second); };
    if (std::ranges::any_of(state.volumes.jobs, takes_slot)) {
      return TaskObservation{{TaskActivity::queued, "slot"}, std::nullopt};
    }
    return TaskObservation{{}, kLongTaskLimit};
  }
  TaskStatus status{job.run ? TaskActivity::running : TaskActivity::queued,
                    std::string(yaml_value(move.phase))};
  status.total = move.size;
  if (move.switched) status.done = move.size;
  if (job.run) {
    status.node = job.run->executor.node;
    if (is_copying(job) && !move.switched) status.done = move.size / 100 * job.run->percent;
    if (!in_view(state, job.run->executor)) status.activity = TaskActivity::blocked;
  }
  const bool is_blocked = status.activity == TaskActivity::blocked;
  if (job.cancelled && !move.switched) status.activity = TaskActivity::cancelling;
  return TaskObservation{status, is_blocked ? kBlockedTaskLimit : kLongTaskLimit};
}

std::optional<Notice> cancel_move(ClusterState& state, const Task& task, CancelCause) {
  VolumeJob& job = state.volumes.jobs.at(task.id.entry);
  if (job.move->switched) return notice::task_is_finishing(task.id.str());
  job.cancelled = true;
  return std::nullopt;
}

Notice describe_move(const ClusterState& state, const Task& task, ClusterTime) {
  const VolumeJob& job = state.volumes.jobs.at(task.id.entry);
  const std::string& target = job.order.move->target;
  const std::string volume = job.order.volume.str();
  if (!job.run) {
    std::optional<Notice> cause = move_blocker(state, job);
    if (const auto first = earlier_group_change(state, job); first && !cause) {
      cause = notice::disk_move_behind_task(first->str());
    }
    return notice::disk_move_waits(task.subject, target, volume, cause);
  }
  const std::string node = node_name(state, job.run->executor.node);
  if (!in_view(state, job.run->executor)) return notice::volume_job_awaits_node(volume, node);
  if (job.move->phase == MovePhase::settle) return notice::disk_move_settling(node, volume);
  if (job.move->phase != MovePhase::copy) return notice::disk_move_preparing(node, volume);
  return notice::disk_move_copying(node, task.subject, target, volume, job.run->percent);
}

}  // namespace

const TaskType kMoveTask{observe_move, cancel_move, describe_move};

std::optional<Notice> open_move_job(ApplyContext& entry, const VolumeOrder& order) {
  ClusterState& state = entry.state;
  auto prepared = prepare_move(state, order);
  if (auto* rejection = std::get_if<Notice>(&prepared)) return std::move(*rejection);
  auto& move = std::get<MoveState>(prepared);
  if (const auto open = job_on(state, move.from)) {
    return notice::volume_busy(move.from.str(), open->str());
  }
  const auto is_move = [](const auto& job) { return job.second.move.has_value(); };
  if (std::cmp_greater_equal(std::ranges::count_if(state.volumes.jobs, is_move), kMaxDiskMoves)) {
    return notice::disk_move_too_many(kMaxDiskMoves);
  }
  const VmId& vm = order.move->vm;
  entry.task = open_task(state, TaskKind::move_disk, vm_name(state, vm), vm);
  record(state, EventKind::command, std::nullopt, vm,
         task_notice(notice::task_requested, *find_task(state, *entry.task)));
  state.volumes.jobs[entry.id] = {
      .order = order, .since = state.time, .origin = entry.sender, .move = std::move(move)};
  demand_durable(state);
  return std::nullopt;
}

void begin_move_attempt(const ClusterState& state, VolumeJob& job) {
  job.origin = job.run->executor.node;  // the next attempt prefers the node that has the volume
  if (job.move->phase != MovePhase::settle) {
    job.move->active = !state.vms.at(job.order.move->vm).holders.empty();
  }
}

void end_move_attempt(ClusterState& state, const OpId& id, const VolumeJobEnded& ended) {
  using enum VolumeOutcome;
  VolumeJob& job = state.volumes.jobs.at(id);
  MoveState& move = *job.move;
  const Notice error =
      notice::disk_move_error(node_name(state, job.run->executor.node), ended.detail);
  job.run.reset();
  switch (move.phase) {
    case MovePhase::check: {
      const bool exists = ended.outcome == unexpected || ended.outcome == found;
      const bool replaces = exists && state.volumes.records.contains(job.order.volume);
      if (ended.outcome != missing && !replaces) {
        give_up_move(job, exists ? notice::disk_move_volume_exists(job.order.volume.str()) : error);
      } else if (!job.cancelled && !move.failure) {
        enter_phase(job, MovePhase::create);
      }
      break;
    }
    case MovePhase::create:
      if (ended.outcome != created) return give_up_move(job, error);
      move.size = ended.size;
      enter_phase(job, MovePhase::copy);
      break;
    case MovePhase::copy:
      // A guest that crashes or stops makes its copy fail, which may be reported first.
      if (!move.switched && ended.outcome != unable && !move.yields) give_up_move(job, error);
      job.resumed = true;
      break;
    case MovePhase::settle: {
      const bool is_done = ended.outcome == (move.switched ? created : deleted);
      // The outdated volume that a move back was to replace is gone too.
      if (is_done && !move.switched) state.volumes.records.erase(job.order.volume);
      return end_move(state, id, is_done ? std::nullopt : std::optional(error));
    }
  }
}

std::optional<Notice> on(ApplyContext& entry, const DiskCopied& body) {
  ClusterState& state = entry.state;
  const auto found = std::ranges::find_if(state.volumes.jobs, [&](const auto& one) {
    return is_copying(one.second) && one.second.run->op == body.op;
  });
  if (found == state.volumes.jobs.end()) return notice::task_entry_stale();
  VolumeJob& job = found->second;
  const MovedDisk& disk = *job.order.move;
  // A running guest has the new volume already, so nothing but later writes can stop its switch.
  const bool is_wanted = job.move->active || (!job.cancelled && !job.move->failure);
  if (sending_member(entry) != job.run->executor || body.vm != disk.vm || job.move->switched ||
      !is_wanted) {
    return notice::task_entry_stale();
  }
  const RunningDevice& device = body.device;
  if (!device.facts || !device.signature.written ||
      !is_same_disk(device.signature.source, job.order.source) ||
      !record_moved_disk(state, entry.sender, disk, device)) {
    job.move->outdated = job.move->yields = true;
    give_up_move(job, notice::disk_move_disk_changed());
    return std::nullopt;
  }
  forget_earlier_volume(state.vms.at(disk.vm), device);
  record_switch(state, job);
  return std::nullopt;
}

void settle_moves(ClusterState& state) {
  auto& jobs = state.volumes.jobs;
  for (auto next = jobs.begin(); next != jobs.end();) {
    auto& [id, job] = *next++;
    if (!job.move) continue;
    follow_vm(state, job);
    if (!job.run) continue_move(state, id, job);
  }
}

}  // namespace clusterd
