// The schedule and the limits of automatic restore tests, and what their results mean.

#include "clusterd/engine/data/backup/auto_tests.h"

#include "clusterd/engine/admin/status/backup_status.h"
#include "clusterd/engine/data/backup/apply_backups.h"
#include "clusterd/engine/data/backup/job_request.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/test_copies/test_memory.h"
#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/notices/backup_status.h"
#include "tests/support/backup_bench.h"
#include "tests/support/backup_records.h"
#include "tests/support/catch.h"

namespace auto_tests_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;
using enum TestOutcome;

namespace {

constexpr Duration kMonth = 720h;

// The VM web has a point, and gets no further one within the time that these tests cover.
struct TestedBench : BackupBench {
  TestedBench() {
    cluster.state().feature_level = kAutoTestLevel;
    give_point("web");
  }

  void give_point(const std::string& vm) {
    cluster.declaration(vm).policy.backup->every = 12 * kMonth;
    update_backup_records(cluster.state());
    record(vm).backup.success = backup_outcome(cluster, BackupJobKind::backup, vm, state().time);
    vault().prune_every = vault().check_every = Duration(0);
  }
  VmBackups& record(const std::string& vm = "web") {
    return cluster.state().backups.vms.at(cluster.vm_id(vm));
  }
  void prove_agent() { record().had_agent = cluster.vm_state("web").guest.proven.agent = true; }
  void prove_probe() {
    HealthPolicy& health = cluster.declaration("web").policy.health.emplace();
    health.probes = {{.name = "db", .kind = ProbeKind::tcp}};
    cluster.vm_state("web").guest.proven.probes = {probe_digest(health, health.probes.front())};
  }

  ClusterTime due() { return auto_test_due(state(), web, policy()).value(); }
  std::vector<StartBackupJob> planned_at(ClusterTime time) {
    cluster.state().time = std::max(time, state().time);
    return plan_backups(state(), state().time).intents;
  }
  OpId begin_at(ClusterTime time) {
    const auto intents = planned_at(time);
    REQUIRE(intents.size() == 1);
    cluster.must(intents.front());
    return intents.front().queued.value_or(last_entry());
  }
  OpId begin_test() { return begin_at(std::max(due(), record().test.retry_at)); }
  void end(const OpId& id, BackupResult result) {
    cluster.must(EndBackupJob{id, std::move(result)}, backups().jobs.at(id).run->executor.node);
  }
  void run_test(std::optional<BackupError> error, std::vector<TestedCheck> checks = {}) {
    end(begin_test(), {.error = error, .checks = std::move(checks), .read_back = ReadBack{1, 2}});
  }

  VmBackupReport report() {
    const auto vms = report_backups(state(), true, state().time).vms;
    return *std::ranges::find(vms, "web", &VmBackupReport::name);
  }
  std::vector<Notice> alarms() {
    StatusReport status;
    status.time = state().time;
    status.backups = report_backups(state(), true, state().time);
    report_backup_alarms(status);
    return status.alarms;
  }
};

}  // namespace

TEST_CASE_METHOD(TestedBench, "Automatic tests are spread over their interval") {
  std::vector<int> per_third(3);
  const ClusterTime first = state().time + 24h;
  for (int number = 0; number < 150; ++number) {
    const std::string name = "vm" + std::to_string(number);
    const VmId id = add_vm(name, "");
    give_point(name);
    const ClusterTime at = auto_test_due(state(), id, policy()).value();
    REQUIRE(at >= first);
    ++per_third.at(static_cast<std::size_t>((at - first) / (kMonth / 3)));
  }
  CHECK(std::ranges::min(per_third) > 30);
  policy().auto_test_every = 24h;
  CHECK(151 * auto_test_read_time(state(), policy()) <= 3h);
  policy().auto_test_every = kMonth;
  const ClusterTime before = due();
  record().test.success = backup_outcome(cluster, BackupJobKind::test, "web", before + 5h);
  CHECK(due() == before + kMonth);
}

TEST_CASE_METHOD(TestedBench, "An upgrade schedules automatic tests, and raises no alarm") {
  cluster.state().feature_level = 3;
  update_backup_records(cluster.state());
  CHECK(planned_at(state().time + 6 * kMonth).empty());
  CHECK(report().test.state == BackupStatus::off);
  CHECK(report().backup.state == BackupStatus::ok);
  cluster.state().feature_level = kAutoTestLevel;
  settle_backups(cluster.state());
  CHECK(due() >= state().time + 24h);
  CHECK(report().test.state == BackupStatus::pending);
  CHECK(report().backup.state == BackupStatus::ok);
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(TestedBench, "A backup whose automatic test is overdue is not ok") {
  cluster.state().time = due() + kMonth / 2;
  CHECK(report().backup.state == BackupStatus::ok);
  cluster.state().time = state().time + 1min;
  CHECK(report().backup.state == BackupStatus::unknown);
  CHECK(report().backup.reason == notice::backup_unread);
  CHECK_FALSE(is_backed_up(report()));
  REQUIRE(alarms().size() == 1);
  CHECK(alarms().front() == notice::backup_job_overdue);
  run_test(std::nullopt);
  CHECK(report().backup.state == BackupStatus::ok);
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(TestedBench, "Without tests, only a point that was read back stays ok") {
  policy().auto_test_every = Duration(0);
  update_backup_records(cluster.state());
  CHECK(planned_at(state().time + 2 * kMonth).empty());
  CHECK(report().test.state == BackupStatus::off);
  CHECK(report().backup.state == BackupStatus::unknown);
  record().backup.success->result.read_back = ReadBack{1, 2};
  CHECK(report().backup.state == BackupStatus::ok);
}

TEST_CASE_METHOD(TestedBench, "A guest without a proven check is tested without a copy") {
  cluster.declaration("web").policy.health.emplace().probes = {{.name = "db"}};
  // The agent was installed after the point.
  cluster.vm_state("web").guest.proven.agent = true;
  const std::uint64_t memory = memory_for_new_copies(state(), NodeId(1));
  const OpId id = begin_test();
  const RunBackupJob job = job_request(state(), id);
  CHECK(job.without_copy);
  CHECK(job.read_for == policy().test_timeout);
  CHECK(memory_for_new_copies(state(), NodeId(1)) == memory);
  end(id, {.read_back = ReadBack{2, 2}});
  CHECK(report().test.state == BackupStatus::ok);
}

TEST_CASE_METHOD(TestedBench, "A probe fails an automatic test only after it has passed in one") {
  prove_probe();
  run_test(BackupError::test_failed, {{"db", failed}});
  CHECK(report().test.state == BackupStatus::incomplete);
  CHECK(alarms().empty());
  run_test(std::nullopt, {{"db", passed}});
  // Months in which no copy can be started do not excuse the probe again.
  run_test(BackupError::other);
  run_test(BackupError::other);
  CHECK(report().test.state == BackupStatus::incomplete);
  run_test(BackupError::test_failed, {{"db", failed}});
  CHECK(report().test.state == BackupStatus::failing);
  // A test that cannot run does not end the alarm.
  run_test(BackupError::other);
  CHECK(report().test.failure->result->error == BackupError::test_failed);
}

TEST_CASE_METHOD(TestedBench, "A proven agent must reply in a copy that has all disks") {
  prove_agent();
  const bool lacks_disk = GENERATE(false, true);
  if (lacks_disk) record().backup.success->result.disks = {{.state = PointDiskState::excluded}};
  run_test(BackupError::test_failed, {{kAgentCheck, failed}});
  CHECK(report().test.state == (lacks_disk ? BackupStatus::incomplete : BackupStatus::failing));
  CHECK(alarms().empty() == lacks_disk);
}

TEST_CASE_METHOD(TestedBench, "An interrupted automatic test raises no alarm") {
  end(begin_test(), {BackupError::interrupted});
  CHECK(report().test.state == BackupStatus::pending);
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(TestedBench, "An automatic test waits a day for memory, and then only reads") {
  prove_agent();
  cluster.vm_state("web").size.memory = gib(1000);
  CHECK(planned_at(due()).empty());
  const OpId id = begin_at(due() + 24h);
  CHECK(job_request(state(), id).without_copy);
  end(id, {.read_back = ReadBack{2, 2}});
  CHECK(report().test.state == BackupStatus::incomplete);
  CHECK(alarms().empty());
}

TEST_CASE_METHOD(TestedBench, "The copy of an automatic test leaves the host's margin free") {
  for (const auto& [name, node] : state().config.nodes) {
    cluster.node_state(name).facts.margin.host = gib(2);
  }
  const VmId large = add_vm("large", "");
  give_point("large");
  policy().auto_test_every = Duration(0);
  record("large").had_agent = cluster.vm_state("large").guest.proven.agent = true;
  const ClusterTime at = auto_test_due(state(), large, *backup_policy(state(), large)).value();
  cluster.vm_state("large").size.memory = gib(64);
  CHECK(planned_at(at).empty());
  cluster.vm_state("large").size.memory = gib(56);
  CHECK(planned_at(at).size() == 1);
}

TEST_CASE_METHOD(TestedBench, "Damage stays recorded until all data has been read") {
  end(begin_test(), {BackupError::repository_damaged});
  CHECK(report().backup.reason == notice::alarm_point_damaged);
  const OpId backup = request({BackupJobKind::backup, web, "vault"});
  CHECK(begin_at(state().time) == backup);
  end(backup, {.read_back = ReadBack{1, 2}});
  CHECK(report().backup.state == BackupStatus::lost);
  const OpId test = begin_test();
  CHECK(job_request(state(), test).read_for == Duration(0));
  end(test, {.read_back = ReadBack{2, 2}});
  CHECK(report().backup.state == BackupStatus::ok);
}

TEST_CASE_METHOD(TestedBench, "Automatic tests take half of the slots, and delay no backup") {
  vault().parallel_jobs = 2;
  for (const char* name : {"a", "b", "c"}) {
    add_vm(name, "");
    give_point(name);
  }
  const OpId test = begin_at(state().time + kMonth + 24h);
  CHECK(planned_at(state().time).empty());
  for (const char* name : {"a", "b"}) {
    request({BackupJobKind::backup, cluster.vm_id(name), "vault"});
  }
  const auto intents = planned_at(state().time);
  CHECK(intents.size() == 2);
  for (const StartBackupJob& intent : intents) cluster.must(intent);
  CHECK_FALSE(backups().jobs.at(test).run->cancelled);
}

TEST_CASE_METHOD(TestedBench, "A due backup goes before an automatic test that is older") {
  vault().parallel_jobs = 1;
  cluster.state().time = due() + 1h;
  add_vm("new", "");
  CHECK(backups().jobs.at(begin_at(state().time)).task.kind == BackupJobKind::backup);
}

TEST_CASE_METHOD(TestedBench, "An automatic test yields to a request, and its memory to a backup") {
  const OpId test = begin_test();
  SECTION("a prune") {
    request({BackupJobKind::prune, std::nullopt, "vault"});
    CHECK(planned_at(state().time).empty());
  }
  SECTION("a test") {
    request({BackupJobKind::test, web, "vault"});
  }
  SECTION("a backup") {
    REQUIRE(backups().jobs.at(test).run->executor.node == NodeId(1));
    cluster.state().config.cluster.backup_memory_per_node = 200 << 20;
    request({BackupJobKind::backup, web, "vault"});
    begin_at(state().time);
  }
  CHECK(backups().jobs.at(test).run->cancelled == BackupError::preempted);
}

}  // namespace auto_tests_test
