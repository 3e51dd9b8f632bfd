#include "clusterd/engine/data/backup/slots.h"

#include "clusterd/engine/data/backup/auto_tests.h"
#include "clusterd/engine/data/backup/job_memory.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/notices/backup.h"

namespace clusterd {
namespace {

// These jobs start no mover, so they need no slot and no memory of the other jobs.
constexpr std::uint32_t kSnapshotJobsPerNode = 8;

bool is_instant_restore(const ClusterState& state, const BackupTask& task) {
  if (task.kind != BackupJobKind::restore) return false;
  const VmRestore* restore = find_restore(state, *task.vm);
  return restore != nullptr && restore->order.instant;
}

}  // namespace

Slots::Slots(const ClusterState& state) : state_(state) {
  for (const auto& [id, job] : state.backups.jobs) {
    if (job.run) take(job.task, job.run->executor.node);
  }
}

bool Slots::has_room(const Use& use, const BackupTask& task, std::uint32_t limit,
                     bool is_target) const {
  if (task.kind == BackupJobKind::scan) return use.scans == 0;
  if (use.exclusive) return false;
  if (task.kind == BackupJobKind::restore) {
    return is_instant_restore(state_, task) || use.restores < limit;
  }
  if (task.kind == BackupJobKind::copy) {
    return !use.draining && (is_target ? use.jobs : use.copies) < limit;
  }
  if (task.automatic) {
    return !use.draining && use.jobs + use.tests < limit &&
           use.tests < auto_test_slots(state_.config.repositories.at(task.repository));
  }
  return (!use.draining || use.copies + use.tests > 0) && use.jobs < limit;
}

std::optional<Notice> Slots::repository_blocker(const BackupTask& task) const {
  for (const std::string* name : {&task.repository, &task.copy_to}) {
    const auto use = repositories_.find(*name);
    if (use == repositories_.end()) continue;
    const std::uint32_t limit =
        is_exclusive(task.kind) ? 1 : state_.config.repositories.at(*name).parallel_jobs;
    if (!has_room(use->second, task, limit, name == &task.copy_to) ||
        (is_exclusive(task.kind) && use->second.copies + use->second.tests > 0)) {
      return notice::backup_repository_busy(*name);
    }
  }
  return std::nullopt;
}

bool Slots::has_room(const BackupTask& task, NodeId node) const {
  const auto use = nodes_.find(node);
  if (use == nodes_.end()) return true;
  if (task.concerns_snapshot()) return use->second.snapshots < kSnapshotJobsPerNode;
  if (task.automatic && use->second.tests > 0) return false;
  return has_room(use->second, task, state_.config.cluster.parallel_backups_per_node) &&
         has_memory(task, node);
}

bool Slots::has_memory(const BackupTask& task, NodeId node) const {
  const auto found = nodes_.find(node);
  if (found == nodes_.end() || task.kind == BackupJobKind::scan || task.concerns_snapshot() ||
      is_instant_restore(state_, task)) {
    return true;
  }
  const Use& use = found->second;
  const bool restores = task.kind == BackupJobKind::restore;
  if (use.memory_kept && !restores) return false;
  const std::uint64_t used = restores ? use.restore_memory : use.memory;
  return used == 0 ||
         used + job_memory(state_, task) <= state_.config.cluster.backup_memory_per_node;
}

void Slots::take(const BackupTask& task, NodeId node) {
  if (task.concerns_snapshot()) {
    ++nodes_[node].snapshots;
    return;
  }
  if (task.kind == BackupJobKind::scan) {
    ++nodes_[node].scans;
    ++repositories_[task.repository].scans;
    return;
  }
  if (task.automatic) {
    ++nodes_[node].tests;
    ++repositories_[task.repository].tests;
    return;
  }
  if (!is_instant_restore(state_, task)) {
    const std::uint64_t memory = job_memory(state_, task);
    nodes_[node].memory += memory;
    if (task.kind == BackupJobKind::restore) nodes_[node].restore_memory += memory;
  }
  const auto count = [&](Use& use) {
    ++use.jobs;
    if (task.kind == BackupJobKind::restore && !is_instant_restore(state_, task)) ++use.restores;
  };
  const bool is_copy = task.kind == BackupJobKind::copy;
  if (is_copy) {
    ++nodes_[node].copies;
    ++repositories_[task.repository].copies;
  } else {
    count(nodes_[node]);
  }
  const std::string& name = is_copy ? task.copy_to : task.repository;
  count(repositories_[name]);
  if (is_exclusive(task.kind)) repositories_[name].exclusive = true;
  pairs_.emplace(node, name);
}

void Slots::drain(const std::string& repository) {
  repositories_[repository].draining = true;
}

void Slots::keep_for(NodeId node, const BackupTask& task) {
  if (task.kind == BackupJobKind::copy || task.kind == BackupJobKind::scan) return;
  if (task.concerns_snapshot()) return;
  if (pairs_.emplace(node, task.repository).second) ++repositories_[task.repository].jobs;
}

void Slots::keep_memory(NodeId node) {
  nodes_[node].memory_kept = true;
}

}  // namespace clusterd
