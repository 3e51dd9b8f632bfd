// Adds backup policies and the records of past jobs to a cluster, for tests of their reports.
#pragma once

#include <optional>
#include <string>

#include "tests/support/cluster_builder.h"

namespace clusterd::test {

// Declares the repository "vault", and gives the VM a policy that has existed from `since` on.
inline VmBackups& declare_backups(ClusterBuilder& cluster, const std::string& vm, Duration every,
                                  ClusterTime since) {
  cluster.state().config.repositories["vault"].location = "/srv/vault";
  cluster.state().config.repositories["vault"].scan_every = Duration(0);
  cluster.declaration(vm).policy.backup = BackupPolicy{.repository = "vault", .every = every};
  return cluster.state().backups.vms[cluster.vm_id(vm)] = VmBackups{.since = since};
}

// Returns a job in "vault" that ran on the first node for a minute. `vm` may be empty.
inline BackupOutcome backup_outcome(const ClusterBuilder& cluster, BackupJobKind kind,
                                    const std::string& vm, ClusterTime started,
                                    std::optional<BackupError> error = {}) {
  BackupOutcome outcome;
  outcome.job = {Epoch(1), LogIndex(static_cast<std::uint64_t>(started.ms / 60'000 % 10'000))};
  outcome.task.kind = kind;
  if (!vm.empty()) outcome.task.vm = cluster.vm_id(vm);
  outcome.task.repository = "vault";
  outcome.task.point = outcome.job.str();
  outcome.node = NodeId(1);
  outcome.started = started;
  outcome.ended = started + Duration(60'000);
  outcome.result.error = error;
  outcome.result.quiesced = !error;
  if (!error && !vm.empty()) outcome.result.point = "5f0c2a9e41d7b386";
  return outcome;
}

// Gives the VMs web1, app1, db1, web2, app2 and db2 one condition each. A VM with any other name
// keeps having no policy.
inline void add_mixed_backups(ClusterBuilder& cluster) {
  using Kind = BackupJobKind;
  using std::chrono::hours;
  BackupState& backups = cluster.state().backups;
  const auto ago = [&](int minutes) {
    return cluster.state().time + Duration(-60'000LL * minutes);
  };
  const auto declare = [&](const char* vm, std::optional<int> point_age) -> VmBackups& {
    VmBackups& record = declare_backups(cluster, vm, hours(4), ago(2000));
    if (point_age)
      record.backup.success = backup_outcome(cluster, Kind::backup, vm, ago(*point_age));
    return record;
  };
  const auto tested = [&](const char* vm, TestOutcome second) {
    cluster.declaration(vm).policy.backup->test_every = hours(168);
    BackupOutcome outcome = backup_outcome(cluster, Kind::test, vm, ago(1500));
    outcome.result.checks = {{"guest_agent", TestOutcome::passed}, {"orders", second}};
    cluster.state().tasks.ended.push_back({.id = {outcome.job},
                                           .kind = TaskKind::restore_test,
                                           .subject = vm,
                                           .since = outcome.started,
                                           .result = TaskResult{TaskOutcome::succeeded},
                                           .ended = outcome.ended,
                                           .job = outcome});
    return outcome;
  };
  declare("web1", 35);
  backups.vms[cluster.vm_id("web1")].test.success = tested("web1", TestOutcome::passed);
  VmBackups& app1 = declare("app1", 80);
  app1.test.success = tested("app1", TestOutcome::not_run);
  app1.backup.success->result.full_read = FullRead::bitmap_lost;
  VmBackups& db1 = declare("db1", std::nullopt);
  db1.backup.failure =
      backup_outcome(cluster, Kind::backup, "db1", ago(9), BackupError::scratch_full);
  db1.backup.failure->result.detail = "12 GiB are needed, and 3 GiB are free";
  db1.backup.failures = 14;
  declare("web2", 700);
  BackupResult& unquiesced = declare("app2", 10).backup.success->result;
  unquiesced.quiesced = false;
  unquiesced.detail = "the guest agent did not respond";
  declare("db2", 242);
  BackupJob& job = backups.jobs[OpId{Epoch(12), LogIndex(840)}];
  job.task = backup_outcome(cluster, Kind::backup, "db2", ago(2)).task;
  job.run =
      BackupRun{.executor = cluster.host("n2"), .since = ago(2), .progress = {gib(3), gib(8)}};
  const TaskId id{backups.jobs.begin()->first};
  cluster.state().tasks.open[id] = {
      id,     TaskKind::backup,
      "db2",  job.task.vm,
      ago(2), TaskStatus{TaskActivity::running, {}, cluster.node_id("n2"), gib(3), gib(8)}};
  RepositoryState& vault = backups.repositories["vault"];
  vault.used_since = ago(2000);
  vault.prune.success = backup_outcome(cluster, Kind::prune, "", ago(560));
}

}  // namespace clusterd::test
