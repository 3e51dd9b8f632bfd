#include "clusterd/engine/admin/tasks/task_table.h"

#include "clusterd/engine/admin/commands/request_outcome.h"
#include "clusterd/engine/data/backup/job_request.h"
#include "clusterd/engine/log/plan.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/tasks.h"
#include "tests/support/backup_bench.h"
#include "tests/support/tasks.h"

namespace task_table_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

struct TaskBench : BackupBench {
  TaskBench() { policy().every = Duration(0); }

  TaskId queue(BackupJobKind kind = BackupJobKind::backup) {
    const bool has_vm = kind != BackupJobKind::prune;
    return {request({kind, has_vm ? std::optional(web) : std::nullopt, "vault"})};
  }
  const Task& task(const TaskId& id) {
    const Task* found = find_task(state(), id);
    REQUIRE(found != nullptr);
    return *found;
  }
  // Applies the expiries that the coordinator would propose, and returns their number.
  std::size_t expire() {
    std::size_t count = 0;
    for (const Body& intent : plan(state(), cluster.now()).intents) {
      if (!std::holds_alternative<ExpireTask>(intent)) continue;
      cluster.must(intent);
      ++count;
    }
    return count;
  }
  TaskId drain(const std::string& node) {
    cluster.must(cluster.forced(NodeCommandKind::drain, node));
    return newest_task(state()).id;
  }
  TaskId migrate() {
    cluster.must(MigrateVm{web, web_state().generation, cluster.host("n1"), cluster.host("n2"),
                           Cause::migrate_command});
    return newest_task(state()).id;
  }
};

struct CommandBench : LoggedCluster {
  CommandBench() { state().feature_level = kMigrationTaskLevel; }

  Applied ask(const VmId& id, std::optional<NodeId> to) {
    return deliver(
        VmCommandEntry{.vm = id, .kind = VmCommandKind::migrate, .to = to, .as_task = true});
  }
  TaskId ask_for_web(std::optional<NodeId> to) { return ask(web, to).task.value(); }
  const Task& task(const TaskId& id) {
    const Task* found = find_task(state(), id);
    REQUIRE(found != nullptr);
    return *found;
  }
  TaskOutcome outcome_of(const TaskId& id) {
    REQUIRE(task(id).ended);
    return task(id).result.value().outcome;
  }
  Generation web_generation() { return vm_state("web").generation; }
  OpId web_operation() { return vm_state("web").operation.value().id; }
  void begin_copy(const std::string& to) {
    must(MigrateVm{web, web_generation(), host("n1"), host(to), Cause::migrate_command});
  }
  void end_operation(NodeId on, DomainState found, Outcome result = Outcome::done) {
    must(VmOperationResult{web_operation(), web, result, found}, on);
  }
  void begin_stop() { must(StopVm{web, web_generation(), host("n1"), Cause::maintenance}); }
};

}  // namespace

TEST_CASE("tasks: an id is parsed only from the text that it prints as") {
  for (const char* text : {"3.127", "3.127.1", "0.0"})
    CHECK(TaskId::parse(text).value().str() == text);
  for (const char* text : {"", "3", "3.", ".3", "3.127.0", "3.0127", "3,127", "3.1.1.1", "web"}) {
    CHECK_FALSE(TaskId::parse(text));
  }
}

TEST_CASE_METHOD(TaskBench, "tasks: two tasks of one entry have different ids") {
  const TaskId first = open_task(cluster.state(), TaskKind::takeover, "mail");
  CHECK(open_task(cluster.state(), TaskKind::takeover, "shop") != first);
}

TEST_CASE_METHOD(TaskBench, "tasks: a job that waits too long fails") {
  const TaskId id = queue();
  cluster.wait(kLongTaskLimit - Duration(1));
  CHECK(expire() == 0);
  cluster.wait(Duration(1));
  CHECK(expire() == 1);
  CHECK(backups().jobs.empty());
  CHECK(task(id).result.value().outcome == TaskOutcome::failed);
  CHECK(task(id).result.value().notices.back() == notice::task_timed_out);
}

TEST_CASE_METHOD(TaskBench, "tasks: progress and a cold start renew the deadline") {
  const TaskId id = queue();
  begin_job();
  const ClusterTime first = task(id).deadline.value();
  cluster.wait(std::chrono::minutes(1));
  cluster.must(ReportBackupJob{id.entry, {}}, n1);
  CHECK(task(id).deadline == first);
  if (GENERATE(false, true)) {
    cluster.must(ReportBackupJob{id.entry, {1, 8}}, n1);
  } else {
    cluster.install_view([](InstallView& view) { view.cold_start = true; });
  }
  CHECK(task(id).deadline == first + std::chrono::minutes(1));
}

TEST_CASE_METHOD(TaskBench, "tasks: one that does not end after its cancellation is overdue") {
  const TaskId id = queue();
  begin_job();
  cluster.must(CancelTaskEntry{id});
  cluster.must(CancelTaskEntry{id});
  CHECK(task_reply(state(), id, TaskGoal::accepted)->notices.at(0) == notice::task_cancelling);
  CHECK_FALSE(task_reply(state(), id, TaskGoal::end));
  cluster.wait(kTaskCancelLimit);
  CHECK(expire() == 1);
  CHECK(task(id).overdue);
  CHECK(expire() == 0);
  end_job(id.entry, BackupError::cancelled);
  CHECK_FALSE(task(id).overdue);
  CHECK(task(id).result.value().outcome == TaskOutcome::cancelled);
  CHECK(task_reply(state(), id, TaskGoal::end).value().code == ReplyCode::done);
  CHECK(task_reply(state(), id, TaskGoal::result).value().code == ReplyCode::rejected);
  CHECK(cluster.deliver(CancelTaskEntry{id}).rejection == notice::task_already_ended);
  CHECK(cluster.deliver(CancelTaskEntry{{id.entry, 1}}).rejection == notice::task_unknown);
}

TEST_CASE_METHOD(TaskBench, "tasks: a job that succeeds despite its expiry counts as a success") {
  const TaskId id = queue();
  begin_job();
  cluster.state().time = task(id).deadline.value();
  CHECK(expire() == 1);
  end_job(id.entry);
  CHECK(task(id).result.value().outcome == TaskOutcome::succeeded);
}

TEST_CASE_METHOD(TaskBench, "tasks: a test that has skipped a check is not a success") {
  const TaskId id = queue(BackupJobKind::test);
  const NodeId node = backups().jobs.at(begin_job()).run->executor.node;
  cluster.must(EndBackupJob{id.entry, {.checks = {{"app", TestOutcome::not_run}}}}, node);
  CHECK(task(id).result.value().outcome == TaskOutcome::incomplete);
  CHECK(result_reply(state(), id.entry).value().code == ReplyCode::rejected);
}

TEST_CASE_METHOD(TaskBench, "tasks: many of one kind do not displace the result of another") {
  const TaskId prune = queue(BackupJobKind::prune);
  cluster.must(CancelTaskEntry{prune});
  std::vector<TaskId> others;
  while (others.size() < kEndedTaskLimit)
    cluster.must(CancelTaskEntry{others.emplace_back(queue())});
  CHECK(state().tasks.ended.size() == kEndedTaskLimit);
  CHECK(find_task(state(), prune) != nullptr);
  CHECK(find_task(state(), others.front()) == nullptr);
}

TEST_CASE_METHOD(TaskBench, "tasks: the report explains only the first queued tasks") {
  cluster.must(CancelTaskEntry{queue()});
  for (int count = 0; count < 5; ++count) queue();
  const auto reports = report_tasks(state(), {}, cluster.now(), 1);
  REQUIRE(reports.size() == 6);
  CHECK(reports[0].detail == notice::backup_job_waiting);
  CHECK_FALSE(reports[4].detail);
  CHECK(reports[5].task.ended);
}

TEST_CASE_METHOD(TaskBench, "tasks: a cancelled migration ends when its copy is removed") {
  const TaskId id = migrate();
  LocalView local;
  local.copies[web] = {id.entry, web, 100, 40};
  CHECK(report_task(state(), local, task(id), cluster.now()).task.status->done == 60);
  cluster.must(CancelTaskEntry{id});
  cluster.must(
      VmOperationResult{id.entry, web, Outcome::failed_without_effect, DomainState::running}, n1);
  CHECK_FALSE(task(id).ended);
  CHECK(cluster.deliver(CancelTaskEntry{id}).rejection == notice::task_is_finishing);
  cluster.must(VmOperationResult{id.entry, web, Outcome::done}, n2);
  CHECK(task(id).result.value().outcome == TaskOutcome::cancelled);
  CHECK(task(id).ended);
}

TEST_CASE_METHOD(TaskBench, "tasks: a migration whose source dies fails") {
  const TaskId id = migrate();
  cluster.dies("n1");
  cluster.must(VmOperationResult{id.entry, web, Outcome::done}, n2);
  CHECK(result_reply(state(), id.entry).value().notices.at(0) == notice::task_interrupted);
}

TEST_CASE_METHOD(TaskBench,
                 "tasks: the drain of an empty node succeeds, and the node stays drained") {
  const TaskId id = drain("n3");
  CHECK(task_progress(state(), id, cluster.now()) == notice::reply_drain_done);
  cluster.must(plan_drains(state(), cluster.now()).at(0));
  CHECK(task(id).result.value().outcome == TaskOutcome::succeeded);
  CHECK(state().nodes.at(n3).maintenance);
  CHECK(cluster.deliver(EndTask{id}).rejection == notice::task_entry_stale);
  CHECK(cluster.deliver(EndTask{queue()}).rejection == notice::task_entry_stale);
}

TEST_CASE_METHOD(TaskBench, "tasks: only an operator undrains a node") {
  const TaskId id = drain("n1");
  CHECK(plan_drains(state(), cluster.now()).empty());
  CHECK(task_progress(state(), id, cluster.now()) == notice::progress_drain);
  const bool by_operator = GENERATE(false, true);
  if (by_operator) {
    cluster.must(CancelTaskEntry{id});
  } else {
    cluster.wait(kLongTaskLimit);
    CHECK(expire() == 1);
  }
  CHECK(state().nodes.at(n1).maintenance != by_operator);
  CHECK(task(id).result.value().outcome ==
        (by_operator ? TaskOutcome::cancelled : TaskOutcome::failed));
}

TEST_CASE_METHOD(TaskBench, "tasks: the task of a stop never changes what the VM does") {
  const VmCommandEntry stop{.vm = web, .kind = VmCommandKind::stop, .as_task = true};
  cluster.must(stop);
  cluster.must(stop);
  REQUIRE(state().tasks.open.size() == 1);
  const TaskId id = newest_task(state()).id;
  CHECK(plan_command_results(state(), cluster.now()).empty());
  CHECK(cluster.deliver(CancelTaskEntry{id}).rejection == notice::task_command_stays);
  cluster.wait(kBlockedTaskLimit);
  CHECK(expire() == 1);
  CHECK(task(id).result.value().outcome == TaskOutcome::failed);
  CHECK(desired(web_state()) == DesiredState::stopped);
}

TEST_CASE_METHOD(TaskBench, "tasks: a restart that a start has withdrawn does not succeed") {
  cluster.must(VmCommandEntry{.vm = web, .kind = VmCommandKind::restart, .as_task = true});
  const TaskId id = newest_task(state()).id;
  CHECK(plan_command_results(state(), cluster.now()).empty());
  cluster.must(VmCommandEntry{web, VmCommandKind::start});
  CHECK(task(id).result.value().outcome == TaskOutcome::cancelled);
  CHECK(state().tasks.open.empty());
}

TEST_CASE_METHOD(CommandBench, "tasks: a live migration continues the task of its command") {
  const TaskId id = ask_for_web(n2);
  CHECK(task(id).status->activity == TaskActivity::queued);
  CHECK(task(id).deadline == now() + kLongTaskLimit);
  CHECK(task_progress(state(), id, now()) == notice::migration_waits);
  begin_copy("n2");
  CHECK(state().tasks.open.size() == 1);
  CHECK(task(id).deadline == vm_state("web").operation->deadline + kTaskCancelLimit);
  CHECK(ask_for_web(n2) == id);
  CHECK(ask(web, n3).rejection);
  LocalView local;
  local.copies[web] = {web_operation(), web, 100, 40};
  CHECK(report_task(state(), local, task(id), now()).task.status->done == 60);
  end_operation(n1, DomainState::absent);
  end_operation(n2, DomainState::running);
  CHECK(outcome_of(id) == TaskOutcome::succeeded);
  CHECK(state().tasks.ended.size() == 1);
}

TEST_CASE_METHOD(CommandBench, "tasks: a new migration waits beside the cleanup of a failed one") {
  const TaskId first = ask_for_web(n2);
  begin_copy("n2");
  const OpId copy = web_operation();
  end_operation(n1, DomainState::running, Outcome::failed_without_effect);
  const TaskId second = ask_for_web(n3);
  CHECK_FALSE(task(first).ended);
  must(VmOperationResult{copy, web, Outcome::done, DomainState::absent}, n2);
  CHECK(outcome_of(first) == TaskOutcome::failed);
  CHECK(awaits_move(task(second)));
  CHECK_FALSE(task(second).result);
}

TEST_CASE_METHOD(CommandBench, "tasks: a command joins the move of an affinity group") {
  const VmId db = vm("db", {.on = "n1"}).vm_id("db");
  declaration("web").policy.placement->affinity = {"db"};
  const TaskId first = ask_for_web(n2);
  CHECK(ask(db, n3).rejection == notice::migrate_already_requested);
  CHECK(deliver(VmCommandEntry{db, VmCommandKind::migrate}).rejection ==
        notice::migrate_already_requested);
  const TaskId second = ask(db, std::nullopt).task.value();
  CHECK(second != first);
  CHECK(task(second).vm == db);
  CHECK(ask(db, n2).task == second);
}

TEST_CASE_METHOD(CommandBench, "tasks: a migration whose task has ended is not carried out") {
  const TaskId id = ask_for_web(n2);
  TaskOutcome expected = TaskOutcome::cancelled;
  SECTION("it is cancelled") {
    must(CancelTaskEntry{id});
  }
  SECTION("the VM is stopped, and started again at once") {
    must(VmCommandEntry{web, VmCommandKind::stop});
    must(VmCommandEntry{web, VmCommandKind::start});
  }
  SECTION("its deadline passes") {
    wait(kLongTaskLimit);
    must(ExpireTask{id});
    expected = TaskOutcome::failed;
  }
  SECTION("the VM cannot be stopped for a move by restart") {
    begin_stop();
    end_operation(n1, DomainState::running, Outcome::failed_without_effect);
    expected = TaskOutcome::failed;
  }
  CHECK(outcome_of(id) == expected);
  CHECK_FALSE(vm_state("web").migration.requested);
}

TEST_CASE_METHOD(CommandBench, "tasks: the deletion of a VM cancels its waiting migration") {
  const TaskId id = ask_for_web(n2);
  leaves_ring(n1);
  delete_vm("web");
  CHECK(outcome_of(id) == TaskOutcome::cancelled);
}

TEST_CASE_METHOD(CommandBench, "tasks: a migration to another node than the named one fails") {
  const TaskId id = ask_for_web(n2);
  begin_copy("n3");
  CHECK(outcome_of(id) == TaskOutcome::failed);
  CHECK(task(id).result->notices.at(0) == notice::migration_diverted);
  CHECK(state().tasks.open.contains(TaskId{web_operation()}));
}

TEST_CASE_METHOD(CommandBench, "tasks: a move by restart succeeds only on an acceptable node") {
  declaration("web").policy.migration = MigrationPolicy::restart;
  const bool names_target = GENERATE(false, true);
  const std::string reached = GENERATE("n1", "n2", "n3");
  const TaskId id = ask_for_web(names_target ? std::optional(n2) : std::nullopt);
  begin_stop();
  CHECK(deliver(CancelTaskEntry{id}).rejection == notice::migration_restart_begun);
  end_operation(n1, DomainState::absent);
  CHECK(plan_command_results(state(), now()).empty());
  must(StartVm{web, web_generation(), host(reached), Cause::maintenance});
  CHECK_FALSE(task(id).ended);
  end_operation(node_id(reached), DomainState::running);
  const bool arrived = names_target ? reached == "n2" : reached != "n1";
  CHECK(outcome_of(id) == (arrived ? TaskOutcome::succeeded : TaskOutcome::failed));
}

TEST_CASE_METHOD(CommandBench, "tasks: below its feature level, a migrate command opens none") {
  state().feature_level = kMigrationTaskLevel - 1;
  CHECK_FALSE(ask(web, n2).task);
  CHECK(vm_state("web").migration.requested);
  CHECK(state().tasks.open.empty());
  CHECK(ask(web, n2).rejection == notice::migrate_already_requested);
}

TEST_CASE_METHOD(CommandBench, "tasks: the failure of a stop does not count for a power-off") {
  VmCommandEntry stop{.vm = web, .kind = VmCommandKind::stop, .as_task = true};
  const TaskId first = deliver(stop).task.value();
  must(StopVm{web, web_generation(), host("n1"), Cause::desired});
  end_operation(n1, DomainState::running, Outcome::failed_without_effect);
  const EndTask late = plan_command_results(state(), now()).at(0);
  stop.kind = VmCommandKind::force_stop;
  const TaskId second = deliver(stop).task.value();
  CHECK(deliver(late).rejection == notice::task_entry_stale);
  CHECK(outcome_of(first) == TaskOutcome::cancelled);
  CHECK_FALSE(task(second).ended);
}

TEST_CASE_METHOD(CommandBench, "tasks: a drain that leaves a VM by its policy is incomplete") {
  declaration("web").policy.migration = MigrationPolicy::never;
  must(forced(NodeCommandKind::drain, "n1"));
  const TaskResult result = plan_drains(state(), now()).at(0).result;
  CHECK(result.outcome == TaskOutcome::incomplete);
  CHECK(result.notices.at(0).contains(notice::remains_no_target));
  CHECK(std::get<ControlReply>(drain_outcome(state(), n1, now())).code == ReplyCode::done);
}

TEST_CASE_METHOD(CommandBench, "tasks: the drain of a shutdown that moves no VM names them") {
  state().config.cluster.drain_on_shutdown = false;
  NodeCommandEntry shutdown = forced(NodeCommandKind::drain, "n1");
  shutdown.for_shutdown = true;
  must(shutdown);
  const TaskResult result = plan_drains(state(), now()).at(0).result;
  CHECK(result.outcome == TaskOutcome::incomplete);
  CHECK(result.notices.at(0).contains(notice::remains_no_target));
}

TEST_CASE_METHOD(TaskBench, "tasks: an operator's backups are extra, except for one per interval") {
  policy().every = std::chrono::hours(1);
  const BackupTask backup{BackupJobKind::backup, web, "vault"};
  const auto is_extra = [&](std::optional<BackupError> error) {
    cluster.must(BackupCommandEntry{.task = backup, .authorized_for = state().config.version});
    const OpId id = last_entry();
    cluster.must(StartBackupJob{id, backup, cluster.host("n1"), web_state().generation});
    const bool extra = job_request(state(), id).extra;
    end_job(id, error);
    return extra;
  };
  for (int interval = 0; interval < 2; ++interval) {
    cluster.wait(policy().every);
    CHECK_FALSE(is_extra(BackupError::cancelled));
    CHECK_FALSE(is_extra({}));
    CHECK(is_extra({}));
  }
}

}  // namespace task_table_test
