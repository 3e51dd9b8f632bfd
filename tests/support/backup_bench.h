// BackupBench is the daemon of n1 in a cluster with the repository vault. The VM web runs on n1,
// has a guest agent, and is backed up every hour.
#pragma once

#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "tests/support/component_bench.h"

namespace clusterd::test {

struct BackupBench : ComponentBench {
  BackupBench() {
    add_repository("vault");
    protect("web");
  }

  Repository& add_repository(const std::string& name) {
    Repository& repository = cluster.state().config.repositories[name];
    repository = {.location = "/srv/" + name, .secrets = {{"password", "/etc/" + name}}};
    repository.scan_every = Duration(0);
    update_backup_records(cluster.state());
    return repository;
  }
  BackupPolicy& protect(const std::string& vm, const std::string& repository = "vault") {
    for (auto& [host, observed] : cluster.vm_state(vm).holders) observed.agent = true;
    auto& policy = cluster.declaration(vm).policy.backup;
    policy = BackupPolicy{.repository = repository, .every = std::chrono::hours(1)};
    update_backup_records(cluster.state());
    return *policy;
  }
  // Declares a protected VM. It is stopped if `on` is empty.
  VmId add_vm(const std::string& name, const std::string& on,
              const std::string& repository = "vault") {
    cluster.vm(name, {.on = on});
    if (on.empty()) cluster.command(name, DesiredState::stopped);
    protect(name, repository);
    return cluster.vm_id(name);
  }
  BackupPolicy& policy() { return *cluster.declaration("web").policy.backup; }
  Repository& vault() { return cluster.state().config.repositories.at("vault"); }
  const BackupState& backups() { return cluster.state().backups; }
  OpId last_entry() const { return {state().position.epoch, state().position.index}; }

  std::vector<StartBackupJob> planned() { return plan_backups(state(), cluster_now()).intents; }
  // Applies the planner's intents, and returns the ids of their jobs.
  std::vector<OpId> begin_jobs() {
    std::vector<OpId> jobs;
    for (const StartBackupJob& intent : planned()) {
      cluster.must(intent);
      jobs.push_back(intent.queued.value_or(last_entry()));
    }
    return jobs;
  }
  OpId begin_job() {
    const std::vector<OpId> jobs = begin_jobs();
    REQUIRE(jobs.size() == 1);
    return jobs.front();
  }
  OpId request(const BackupTask& task) {
    cluster.must(BackupCommandEntry{task, std::nullopt, state().position.index.value});
    return last_entry();
  }
  // Ends a running job, whose guest is thawed.
  void end_job(const OpId& id, std::optional<BackupError> error = std::nullopt) {
    const BackupJob job = backups().jobs.at(id);
    const NodeId node = job.run->executor.node;
    if (job.task.vm) cluster.deliver(ReportThawed{*job.task.vm, id}, node);
    cluster.must(EndBackupJob{id, {error}}, node);
  }
  void stop_web() {
    cluster.command("web", DesiredState::stopped);
    cluster.must(StopVm{web, web_state().generation, self_boot()});
  }
};

}  // namespace clusterd::test
