#include "clusterd/engine/data/backup/job_request.h"

#include <algorithm>

#include "clusterd/engine/data/backup/auto_tests.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/backup/scans.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/model/config/standby_policy.h"

namespace clusterd {

RepositoryAccess access_to(const ClusterState& state, const std::string& name, BackupJobKind kind) {
  RepositoryAccess access{name, state.config.repositories.at(name)};
  const Repository& repository = access.declaration;
  // restic cannot change its limit while it runs, so each slot has a fixed share. A VM is down
  // while it is restored, and is not kept waiting.
  if (repository.bandwidth && kind != BackupJobKind::restore) {
    const std::uint32_t shares = is_exclusive(kind) ? 1 : repository.parallel_jobs;
    access.bandwidth = std::uint64_t{*repository.bandwidth} * 1024 / shares;
  }
  // Only the whole name identifies a host: another cluster's n1.example.org may share the
  // repository. Nodes report it from feature level 4 on.
  std::set<std::string> alive;
  for (const auto& [id, node] : state.nodes) {
    const std::string& host = node.facts.host_name.empty() ? node.name : node.facts.host_name;
    (counts_as_dead(state, node) ? access.dead_nodes : alive).insert(host);
  }
  for (const std::string& host : alive) access.dead_nodes.erase(host);
  return access;
}

namespace {

BackupSubject backup_subject(const ClusterState& state, const VmId& id) {
  const Configuration& config = state.config;
  const auto found = state.vms.find(id);
  if (found == state.vms.end() || found->second.tombstone) return {id};
  const VmState& vm = found->second;
  const VmDeclaration& declaration = *vm_declaration(state, vm);
  BackupSubject subject{id, vm.name, config.domain_xml.at(declaration.domain.xml).text(),
                        vm.definition.changes, vm.firmware.files};
  subject.changed_blocks = vm.disks.changed_blocks;
  subject.disks = vm.disks.known;
  subject.pending = vm.live.pending;
  subject.ejected = vm.live.ejected;
  Declarations& declared = subject.declarations;
  declared.vms[vm.name] = declaration;
  declared.domain_xml[declaration.domain.xml] = config.domain_xml.at(declaration.domain.xml);
  if (const VmPolicy* profile = profile_of(config, declaration)) {
    declared.profiles[declaration.profile] = *profile;
  }
  for (const std::string& name : resources_of(config, declaration)) {
    declared.resources[name] = config.resources.at(name);
  }
  if (const BackupPolicy* policy = backup_policy(config, declaration)) {
    for (const std::string& name : {policy->repository, copy_target(config, *policy)}) {
      if (!name.empty()) declared.repositories[name] = config.repositories.at(name);
    }
  }
  return subject;
}

std::map<VmId, Retention> retention_in(const ClusterState& state, const std::string& repository) {
  std::map<VmId, Retention> rules;
  for (const auto& [name, vm] : state.config.vms) {
    const BackupPolicy* policy = backup_policy(state.config, vm);
    // A VM without rules is included, so that the data of its interrupted backups is removed.
    if (policy == nullptr) continue;
    if (policy->repository == repository || copy_target(state.config, *policy) == repository) {
      rules[vm.domain.uuid] = retention_of(state.config, name, *policy);
    }
  }
  return rules;
}

// The point of an unfinished restore may be the only copy of the VM's data (D8). If that point is
// damaged, a VM that is restored in place needs another one, and it gets no new ones meanwhile.
void keep_points_of_restores(const ClusterState& state, RunBackupJob& prune) {
  for (const auto& [id, vm] : state.vms.in(VmSet::restoring)) {
    if (!needs_its_point(state, id)) continue;
    const RestoreOrder& order = vm.disks.restore->order;
    prune.kept_points.insert(order.point);
    if (order.origin == id) prune.retention.erase(id);
  }
}

ComparisonSchedule comparison_schedule(const BackupPolicy& policy, const BackupSeries* series) {
  ComparisonSchedule schedule;
  // A segment that has become due waits for up to one interval for the next backup.
  if (policy.compare_every != Duration(0)) {
    schedule.rotation = std::max(policy.compare_every - policy.every, Duration(1));
  }
  if (series == nullptr || !series->success) return schedule;
  schedule.previous = series->success->started;
  const BackupResult& last = series->success->result;
  if (!last.full_read && !last.difference) schedule.previous_parent = last.parent;
  return schedule;
}

void prepare_copy(const ClusterState& state, const BackupTask& task, RunBackupJob& request) {
  request.copy_to = access_to(state, task.copy_to, task.kind);
  const BackupSeries* series = series_of(state, task);
  if (series == nullptr || !series->success) return;
  request.copied = series->success->result.copied;
  if (series->success->task.point == task.point) request.point.clear();
}

void prepare_test(const ClusterState& state, const BackupTask& task, const BackupPolicy& policy,
                  RunBackupJob& request) {
  request.test_timeout = policy.test_timeout;
  if (task.automatic) {
    const auto checks = auto_test_checks(state, *task.vm);
    request.health = checks.value_or(HealthPolicy{});
    request.without_copy = task.without_copy || !checks;
    request.read_for = auto_test_read_time(state, policy);
  } else {
    request.health = resolved(state, state.vms.at(*task.vm))->health;
  }
  // A part of the data could miss the damage.
  const auto record = state.backups.vms.find(*task.vm);
  if (record != state.backups.vms.end() && record->second.damaged) request.read_for = Duration(0);
}

bool has_freeze_intent(const ClusterState& state, const VmId& vm, const OpId& job) {
  const auto intent = state.backups.freezes.find(vm);
  return intent != state.backups.freezes.end() && intent->second.job == job;
}

RunBackupJob snapshot_request(const ClusterState& state, const OpId& id) {
  const BackupJob& job = state.backups.jobs.at(id);
  const BackupTask& task = job.task;
  RunBackupJob request{id, task.kind};
  request.vm = backup_subject(state, *task.vm);
  request.active = job.run->active;
  if (has_freeze_intent(state, *task.vm, id)) request.quiesce = Quiesce::attempt;
  if (is_snapshot_job(task.kind)) {
    request.snapshot = DiskSnapshot{task.point, task.point_name};
  } else {
    request.snapshot = *find_snapshot(state, *task.vm, task.point);
  }
  return request;
}

}  // namespace

RunBackupJob job_request(const ClusterState& state, const OpId& id) {
  const BackupJob& job = state.backups.jobs.at(id);
  const BackupTask& task = job.task;
  if (task.concerns_snapshot()) return snapshot_request(state, id);
  RunBackupJob request{id, task.kind, access_to(state, task.repository, task.kind)};
  request.cluster = state.cluster;
  request.point = task.point;
  request.point_name = task.point_name;
  request.extra = job.extra;
  request.time = job.run->since;
  request.date = date_of(state, request.time);
  if (task.kind == BackupJobKind::prune) request.utc_offsets = state.config.cluster.utc_offsets;
  if (!task.vm) {
    if (task.kind == BackupJobKind::prune) {
      request.retention = retention_in(state, task.repository);
      keep_points_of_restores(state, request);
      // A later point may exist that the cluster has no record of, such as a forged one.
      for (const auto& [vm, backups] : state.backups.vms) {
        const std::string point = relied_point(backups, task.repository);
        if (!point.empty()) request.kept_points.insert(point);
      }
    }
    if (task.kind == BackupJobKind::scan) prepare_scan(state, job, request);
    const auto record = state.backups.repositories.find(task.repository);
    if (record != state.backups.repositories.end()) {
      request.check_number = record->second.checks_passed;
    }
    return request;
  }
  request.vm = backup_subject(state, *task.vm);
  const BackupPolicy* declared = backup_policy(state, *task.vm);
  const BackupPolicy policy = declared != nullptr ? *declared : BackupPolicy{};
  if (task.kind == BackupJobKind::copy) prepare_copy(state, task, request);
  if (task.kind == BackupJobKind::test) prepare_test(state, task, policy, request);
  if (task.kind == BackupJobKind::backup) {
    request.active = job.run->active;
    request.exclude_disks = policy.exclude_disks;
    request.comparison = comparison_schedule(policy, series_of(state, task));
    if (has_freeze_intent(state, *task.vm, id)) {
      request.quiesce = policy.quiesce == Quiesce::require ? Quiesce::require : Quiesce::attempt;
    }
  }
  return request;
}

}  // namespace clusterd
