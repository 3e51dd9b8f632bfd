// The log entries of backup jobs: those of the planner, and arbitrary ones.
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/data/backup/policy.h"
#include "tests/support/random_cluster.h"
#include "tests/support/random_cluster_util.h"
#include "tests/support/random_value.h"

namespace clusterd::test {

RandomCluster::Submission RandomCluster::backup_entry() {
  const BackupState& backups = state_.backups;
  const NodeId sender = any_synced();
  // Drains are short, so that most starts still find a node.
  for (const auto& [id, task] : state_.tasks.open) {
    if (task.kind == TaskKind::drain && prng_.chance(500)) return submit(sender, EndTask{id});
  }
  for (const auto& [id, node] : state_.nodes) {
    if (!node.maintenance || !prng_.chance(500)) continue;
    return submit(sender, NodeCommandEntry{{id, node.boot}, NodeCommandKind::undrain, false, 1});
  }
  if (prng_.chance(30)) {
    return submit(sender, NodeCommandEntry{any_host(), NodeCommandKind::drain, true, 1});
  }
  if (!state_.tasks.open.empty() && prng_.chance(100)) {
    const TaskId task = any_of(prng_, state_.tasks.open)->first;
    if (prng_.chance(500)) return submit(sender, CancelTaskEntry{task});
    return prng_.chance(500) ? submit(sender, ExpireTask{task}) : submit(sender, EndTask{task});
  }
  // The simulated hosts do not execute restores, so each one is withdrawn before its job begins.
  if (const auto restored = state_.vms.in(VmSet::restoring); !restored.empty()) {
    return submit(sender, BackupCommandEntry{{.vm = restored.begin()->first}, OpId{}});
  }
  if (const auto vm = prng_.chance(10) ? any_vm() : std::nullopt) {
    const std::string& name = state_.vms.at(*vm).name;
    const RestoreOrder order{"vault", *vm, "point", {{"vda", {"/san/" + name, true}}}};
    return submit(sender, RestoreCommandEntry{{name, order}});
  }
  if (const auto vm = prng_.chance(60) ? any_vm() : std::nullopt) {
    const auto action = RandomValue(prng_, 0).make<SnapshotAction>();
    return submit(sender, SnapshotCommandEntry{{action, state_.vms.at(*vm).name, "base"}, 1});
  }
  if (prng_.chance(30)) {
    RepositoryCheck check;
    if (prng_.chance(500)) check.error = BackupError::repository_missing;
    return submit(sender, ReportRepositories{{{"vault", check}}});
  }
  if (prng_.chance(10)) {
    return submit(sender, BackupCommandEntry{.task = {.repository = "vault"}, .damaged = true});
  }
  if (!backups.freezes.empty() && prng_.chance(200)) {
    const auto intent = any_of(prng_, backups.freezes);
    return submit(sender, ReportThawed{intent->first, intent->second.job});
  }
  if (!backups.jobs.empty() && prng_.chance(400)) {
    const auto job = any_of(prng_, backups.jobs);
    const auto& run = job->second.run;
    if (!run || prng_.chance(100)) return submit(sender, BackupCommandEntry{{}, job->first});
    const NodeId from = prng_.chance(900) ? run->executor.node : sender;
    if (prng_.chance(400)) return submit(from, ReportBackupJob{job->first, {}, true});
    EndBackupJob end{job->first};
    if (prng_.chance(300)) end.result.error = RandomValue(prng_, 0).make<BackupError>();
    if (is_snapshot_job(job->second.task.kind)) {
      end.result.snapshot_disks["vda"].source = "/san/" + subject_of(state_, job->second.task);
    }
    for (const auto& [vm, record] : backups.vms) {
      if (job->second.task.kind != BackupJobKind::scan || !record.backup.success) continue;
      end.result.scan.vms[vm].missing = prng_.chance(300) ? record.backup.success->task.point : "";
    }
    return submit(from, end);
  }
  BackupTask task{RandomValue(prng_, 0).make<BackupJobKind>(), std::nullopt, "vault"};
  if (prng_.chance(700)) task.vm = any_vm();
  if (prng_.chance(250)) return submit(sender, BackupCommandEntry{task, {}, prng_.below(1000)});
  const std::vector<StartBackupJob> planned = plan_backups(state_, state_.time).intents;
  StartBackupJob intent{std::nullopt, task, any_host()};
  if (!planned.empty() && prng_.chance(800)) intent = planned[prng_.below(planned.size())];
  // Like a restore, the snapshot job of a stopped VM is an operation that no host executes.
  if (intent.queued && is_snapshot_job(intent.task.kind) &&
      state_.vms.at(*intent.task.vm).holders.empty()) {
    return submit(sender, BackupCommandEntry{{}, intent.queued});
  }
  if (prng_.chance(200)) intent.on = any_host();
  return submit(sender, intent);
}

}  // namespace clusterd::test
