#include "tests/sim/tasks.h"

#include <algorithm>

#include "clusterd/engine/admin/tasks/vm_command_tasks.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/model/api/names.h"

namespace clusterd::sim {

void check_tasks(SimCluster& cluster) {
  const SimNode* best = cluster.authority();
  if (best == nullptr) return;
  const ClusterState& state = best->state();
  const auto require = [&](const TaskId& id, const std::string& work) {
    if (state.tasks.open.contains(id)) return;
    cluster.checkers().fail("V7", work + " has no open task");
  };
  for (const auto& [id, job] : state.backups.jobs) {
    const bool restores = job.task.kind == BackupJobKind::restore;
    require({restores ? state.vms.at(*job.task.vm).disks.restore->task : id},
            "the job " + id.str());
  }
  for (const auto& [id, vm] : state.vms) {
    const auto& restore = vm.disks.restore;
    if (restore && restore->waiting && !restore->overlay_node) {
      require({restore->task}, "a waiting restore");
    }
    if (vm.live.task) require({vm.live.task->id}, "a reconfiguration");
    if (vm.operation && vm.operation->migration && !is_takeover(vm)) {
      require(migration_task(state, id, vm.operation->id), "a migration");
    }
    if (const Secondary* secondary = secondary_of(vm);
        secondary != nullptr && secondary->phase < SecondaryPhase::synchronized) {
      require({secondary->id}, "a synchronization");
    }
  }
  for (const auto& [id, job] : state.volumes.jobs) require({id}, "the job " + id.str());
  for (const auto& [name, plan] : state.sites.plans) {
    if (plan.operation) require(plan.operation->task, "the operation of " + name);
  }
  for (const auto& [name, tests] : state.sites.tests) {
    if (tests.open) require({tests.open->id}, "the test of " + name);
  }
  const bool has_timed_move = std::ranges::any_of(state.tasks.open, [](const auto& one) {
    return one.second.kind == TaskKind::move_disk && one.second.deadline;
  });
  for (const auto& [id, task] : state.tasks.open) {
    if (task.deadline || task.status->activity == TaskActivity::kept) continue;
    // The deadlines of the moves before it limit its wait.
    if (task.kind == TaskKind::move_disk && task.status->phase == "slot" && has_timed_move)
      continue;
    cluster.checkers().fail("V7", "the task " + id.str() + " has no deadline");
  }
}

void check_idle_tasks(SimCluster& cluster) {
  const SimNode* best = cluster.authority();
  if (best == nullptr) return;
  const ClusterState& state = best->state();
  for (const auto& [id, task] : state.tasks.open) {
    if (task.kind != TaskKind::stop && !awaits_move(task)) continue;
    const bool runs = !cluster.env().world.active_on(*task.vm).empty();
    // A move may lack a target, before or after the stop of its VM.
    const bool has_work = task.kind == TaskKind::stop ? runs
                          : awaits_moved_start(task)
                              ? !runs
                              : state.vms.at(*task.vm).migration.requested.has_value();
    if (!has_work) cluster.checkers().fail("V7", "the task " + id.str() + " outlives its work");
  }
}

void Checkers::follow_migration_tasks(const ClusterState& state) {
  for (const auto& [id, task] : state.tasks.open) {
    if (task.kind != TaskKind::migration || ended_migrations_.contains({*task.vm, id})) continue;
    const auto [entry, is_new] = migration_hosts_.try_emplace({*task.vm, id});
    if (!is_new) continue;
    for (const NodeId node : env_.world.active_on(*task.vm)) entry->second.insert(node);
  }
  std::erase_if(migration_hosts_, [&](const auto& one) {
    const Task* task = find_task(state, one.first.second);
    if (task == nullptr || !task->ended || task->kind != TaskKind::migration ||
        task->vm != one.first.first) {
      return false;
    }
    check_migration_result(state, *task, one.second);
    ended_migrations_.insert(one.first);
    return true;
  });
}

void Checkers::check_migration_result(const ClusterState& state, const Task& task,
                                      const std::set<NodeId>& hosts) {
  const std::string subject = "the migration " + task.id.str() + " of " + task.subject;
  if (task.result->outcome == TaskOutcome::succeeded) {
    if (task.status && task.status->node && hosts.contains(*task.status->node)) return;
    return fail("V7", subject + " has succeeded, but the guest has not run on its target");
  }
  for (const auto& [sequence, event] : state.history) {
    if (event.kind != EventKind::migration_completed || event.vm != task.vm) continue;
    if (event.at <= task.since || event.at > *task.ended) continue;
    return fail("V7", subject + " has not succeeded, although the guest was migrated");
  }
}

std::string conflict_table() {
  std::string table = "| Running task | Makes these wait | Is ended by | Rejects |\n";
  table += "|---|---|---|---|\n";
  for (const TaskKind running : all_values<TaskKind>()) {
    if (followed_command(running)) continue;
    table += "| `" + std::string(yaml_value(running)) + "` |";
    for (const auto conflict : {TaskConflict::waits, TaskConflict::ends, TaskConflict::rejected}) {
      std::string cell;
      for (const TaskKind arriving : all_values<TaskKind>()) {
        if (task_conflict(running, arriving) != conflict) continue;
        cell += (cell.empty() ? " `" : ", `") + std::string(yaml_value(arriving)) + "`";
      }
      table += cell + " |";
    }
    table += "\n";
  }
  return table;
}

}  // namespace clusterd::sim
