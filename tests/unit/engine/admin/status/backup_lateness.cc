#include <algorithm>

#include "clusterd/engine/admin/status/backup_status.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_comparison.h"
#include "clusterd/notices/backup_status.h"
#include "tests/support/backup_bench.h"
#include "tests/support/backup_records.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"

namespace backup_lateness_test {

using namespace clusterd;
using namespace std::chrono_literals;
using Kind = BackupJobKind;

namespace {

// The VM db has had a policy with a backup every four hours since midnight, which is time 0.
struct Site : test::ClusterBuilder {
  Site() {
    node("n1").vm("db", {.on = "n1"});
    test::declare_backups(*this, "db", 4h, ClusterTime{});
  }
  BackupPolicy& policy() { return *declaration("db").policy.backup; }
  VmBackups& record() { return state().backups.vms.at(vm_id("db")); }
  BackupOutcome outcome(Kind kind, Duration at, std::optional<BackupError> error = {}) {
    return test::backup_outcome(*this, kind, "db", ClusterTime{} + at, error);
  }
  StatusReport status(Duration at, bool synced = true) {
    LocalView local;
    local.quorate = local.active = synced;
    return report_current_status(state(), local, ClusterTime{} + at, nullptr);
  }
  VmBackupReport db(Duration at) { return status(at).backups.vms.at(0); }
  bool alarms(Duration at, NoticeCode code) {
    const auto all = status(at).alarms;
    return std::any_of(all.begin(), all.end(),
                       [&](const Notice& one) { return one.contains(code); });
  }
};

}  // namespace

TEST_CASE("backup status: a VM whose first backup never starts raises an alarm") {
  Site site;
  CHECK(site.db(4h).backup.state == BackupStatus::pending);
  CHECK_FALSE(site.alarms(4h, notice::backup_never_succeeded));
  CHECK(site.status(4h).coverage.without_backup == std::vector<std::string>{"db"});
  CHECK(site.db(4h + 1s).backup.state == BackupStatus::overdue);
  CHECK(site.alarms(4h + 1s, notice::backup_never_succeeded));
  site.policy().every = 168h;
  CHECK(site.db(25h).backup.state == BackupStatus::overdue);
}

TEST_CASE("backup status: backups that stop without a failure become overdue") {
  Site site;
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  CHECK(site.db(7h).backup.state == BackupStatus::ok);
  CHECK(site.status(7h).coverage.backed_up == 1);
  CHECK(site.status(7h).coverage.without_backup.empty());
  CHECK(site.db(8h).backup.state == BackupStatus::overdue);
  CHECK(site.alarms(8h, notice::backup_overdue));
  CHECK(site.alarms(8h, notice::backup_not_started));
  CHECK(site.status(8h).coverage.backed_up == 0);
}

TEST_CASE("backup status: a job that runs for ever does not hide the lateness") {
  Site site;
  BackupJob& job = site.state().backups.jobs[OpId{Epoch(1), LogIndex(9)}];
  job.task = site.outcome(Kind::backup, 0h).task;
  job.run = BackupRun{.executor = site.host("n1")};
  CHECK(site.alarms(5h, notice::backup_never_succeeded));
  CHECK(site.alarms(5h, notice::backup_still_running));
}

TEST_CASE("backup status: a closed window is not lateness, but a missed one is") {
  Site site;
  site.policy().window = "22:00-06:00 UTC";
  site.record().backup.success = site.outcome(Kind::backup, 5h);
  CHECK(site.db(23h).backup.state == BackupStatus::ok);
  CHECK(site.db(25h).backup.state == BackupStatus::overdue);
}

TEST_CASE("backup status: a failure raises an alarm at once, and later explains the lateness") {
  Site site;
  site.record().backup = {site.outcome(Kind::backup, 1h),
                          site.outcome(Kind::backup, 5h, BackupError::wrong_password), 1};
  CHECK(site.db(6h).backup.state == BackupStatus::failing);
  CHECK(site.alarms(6h, notice::backup_advice_secret));
  CHECK(site.db(8h).backup.reason == notice::backup_overdue);
  CHECK(site.alarms(8h, notice::backup_failing));
}

TEST_CASE("backup status: a failed test and a damaged repository have alarms of their own") {
  Site site;
  site.record().test.failure = site.outcome(Kind::test, 1h, BackupError::repository_damaged);
  CHECK(site.alarms(2h, notice::alarm_restore_test_failed));
  CHECK(site.alarms(2h, notice::alarm_repository_damaged));
}

TEST_CASE("backup status: an interrupted job raises an alarm only the second time") {
  Site site;
  site.record().backup = {std::nullopt, site.outcome(Kind::backup, 1h, BackupError::interrupted),
                          1};
  CHECK_FALSE(site.alarms(2h, notice::backup_failing));
  site.record().backup.failures = 2;
  CHECK(site.alarms(2h, notice::backup_failing));
}

TEST_CASE("backup status: a job that ran before `backup init` raises no alarm after it") {
  Site site;
  site.record().backup.failure = site.outcome(Kind::backup, 1h, BackupError::repository_missing);
  auto& checks = site.state().backups.repositories[site.policy().repository].nodes;
  checks[site.node_id("n1")].error = BackupError::repository_missing;
  CHECK(site.alarms(2h, notice::backup_failing));
  checks[site.node_id("n1")].error.reset();
  CHECK_FALSE(site.alarms(2h, notice::backup_failing));
  CHECK(site.alarms(5h, notice::backup_never_succeeded));
}

TEST_CASE("backup status: a missing policy and a point that is not quiesced raise alarms") {
  Site site;
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  BackupResult& result = site.record().backup.success->result;
  result.quiesced = false;
  result.detail = "no agent";
  CHECK(site.alarms(2h, notice::alarm_backup_not_quiesced));
  CHECK_FALSE(site.alarms(2h, notice::alarm_backup_not_copy_only));
  result.quiesced = true;
  CHECK(site.alarms(2h, notice::alarm_backup_not_copy_only));
  CHECK_FALSE(site.alarms(2h, notice::alarm_vm_without_backup));
  site.vm("web");
  CHECK(site.alarms(2h, notice::alarm_vm_without_backup));
}

TEST_CASE("backup status: a difference is an alarm until a later backup succeeds without one") {
  Site site;
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  site.record().backup.success->result.difference = DiskDifference{"vda", 0, 512};
  site.record().backup.failure = site.outcome(Kind::backup, 2h, BackupError::timed_out);
  CHECK(site.alarms(3h, notice::alarm_backup_difference));
  site.record().backup.success = site.outcome(Kind::backup, 3h);
  CHECK_FALSE(site.alarms(4h, notice::alarm_backup_difference));
}

TEST_CASE("backup status: a point that misses a disk is an alarm, even without a schedule") {
  Site site;
  site.policy().every = GENERATE(0h, 4h);
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  PointDisks& disks = site.record().backup.success->result.disks;
  disks = {{DiskId(1), "vdb", 0, PointDiskState::excluded}};
  CHECK_FALSE(site.alarms(2h, notice::alarm_backup_incomplete));
  disks[0].state = PointDiskState::missing;
  CHECK(site.db(2h).backup.state == BackupStatus::incomplete);
  CHECK(site.alarms(2h, notice::alarm_backup_incomplete));
  CHECK(site.status(2h).coverage.backed_up == 0);
}

TEST_CASE("backup status: the alarm points to the node that lacks a secret or a mount") {
  Site site;
  auto& failure = site.record().backup.failure;
  failure = site.outcome(Kind::backup, 1h, BackupError::secret_unreadable);
  CHECK(site.alarms(2h, notice::backup_advice_secret));
  failure = site.outcome(Kind::backup, 1h, BackupError::repository_missing);
  CHECK(site.alarms(2h, notice::backup_advice_mount));
}

TEST_CASE("backup status: a restore test with a check that was not run is not a pass") {
  Site site;
  site.policy().test_every = 24h;
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  auto& passed = site.record().test.success = site.outcome(Kind::test, 2h);
  passed->result.checks = {{"guest_agent", TestOutcome::passed}};
  CHECK(site.db(3h).test.state == BackupStatus::ok);
  passed->result.checks.push_back({"script", TestOutcome::not_run});
  CHECK(site.db(3h).test.state == BackupStatus::incomplete);
  CHECK(site.db(3h).test.success->state == BackupJobStatus::incomplete);
  CHECK(site.db(40h).test.state == BackupStatus::overdue);
  site.record().test.failure = site.outcome(Kind::test, 26h, BackupError::test_failed);
  CHECK(site.db(40h).test.state == BackupStatus::failing);
}

TEST_CASE("backup status: new points do not hide a copy that never runs") {
  Site site;
  site.policy().copy_to = "offsite";
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  site.record().copy.success = site.outcome(Kind::copy, 2h);
  site.record().copy.success->task.point = site.record().backup.success->task.point;
  CHECK(site.db(4h).copy.state == BackupStatus::ok);
  site.record().backup.success = site.outcome(Kind::backup, 5h);
  CHECK(site.db(6h).copy.state == BackupStatus::pending);
  site.record().backup.success = site.outcome(Kind::backup, 13h);
  CHECK(site.db(14h).backup.state == BackupStatus::ok);
  CHECK(site.db(14h).copy.state == BackupStatus::overdue);
}

TEST_CASE("backup status: a newly declared test, copy or check has time for its first run") {
  Site site;
  auto& repositories = site.state().config.repositories;
  repositories["offsite"].location = "/srv/offsite";
  repositories.at("vault").check_every = 0h;
  update_backup_records(site.state());
  site.state().backups.repositories.at("vault").used_since = ClusterTime{};
  site.record().backup.success = site.outcome(Kind::backup, 990h);
  site.policy().test_every = repositories.at("vault").check_every = 4h;
  site.policy().copy_to = "offsite";
  for (const Duration applied : {1000h, 1003h}) {
    site.state().time = ClusterTime{} + applied;
    update_backup_records(site.state());
  }
  for (const auto& [at, state] :
       {std::pair(1004h, BackupStatus::pending), {1005h, BackupStatus::overdue}}) {
    CHECK(site.db(at).test.state == state);
    CHECK(site.db(at).copy.state == state);
    CHECK(site.status(at).backups.repositories.at(1).check.state == state);
    CHECK(site.db(at).backup.state == BackupStatus::overdue);
  }
}

TEST_CASE("backup status: a stopped VM with resources has a reason before it is overdue") {
  Site site;
  site.state().config.resources["fs"] = {};
  site.declaration("db").policy.resources = std::vector<std::string>{"fs"};
  CHECK_FALSE(site.db(1h).backup.reason);
  site.vm_state("db").holders.clear();
  site.command("db", DesiredState::stopped);
  CHECK(site.db(1h).backup.reason == notice::backup_resources_inactive);
  CHECK(site.alarms(5h, notice::backup_resources_inactive));
}

TEST_CASE("backup status: a repository that is in use must be checked") {
  Site site;
  CHECK(site.status(900h).backups.repositories.at(0).check.state == BackupStatus::pending);
  site.state().backups.repositories["vault"].used_since = ClusterTime{};
  CHECK(site.status(168h).backups.repositories.at(0).check.state == BackupStatus::pending);
  CHECK(site.status(200h).backups.repositories.at(0).check.state == BackupStatus::overdue);
  CHECK(site.alarms(200h, notice::backup_job_overdue));
}

TEST_CASE("backup status: a missing policy differs from backups that are turned off") {
  Site site;
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  site.policy().every = 0h;
  CHECK(site.db(99h).backup.state == BackupStatus::off);
  CHECK(site.status(2h).coverage.backed_up == 0);
  site.policy() = {};
  CHECK(site.db(99h).backup.state == BackupStatus::off);
  site.declaration("db").policy.backup.reset();
  CHECK(site.db(2h).backup.state == BackupStatus::no_policy);
}

TEST_CASE("backup status: a node that is not synced reports nothing as ok") {
  Site site;
  site.record().backup.success = site.outcome(Kind::backup, 1h);
  CHECK(site.status(2h, false).backups.vms.at(0).backup.state == BackupStatus::unknown);
  CHECK(site.status(48h, false).backups.vms.at(0).backup.state == BackupStatus::unknown);
}

TEST_CASE("backup status: a freeze that is not confirmed as over raises an alarm") {
  Site site;
  site.state().backups.freezes[site.vm_id("db")] = {};
  CHECK_FALSE(site.alarms(kFreezeAlarmAfter, notice::backup_guest_frozen));
  CHECK(site.alarms(kFreezeAlarmAfter + 1s, notice::backup_guest_frozen));
}

TEST_CASE("backup status: a job that waits for a slow freeze raises no alarm") {
  test::BackupBench bench;
  const OpId job = bench.begin_job();
  const auto is_frozen = [&](Duration after) {
    LocalView local;
    local.quorate = local.active = true;
    const auto status =
        report_current_status(bench.state(), local, bench.state().time + after, nullptr);
    return status.backups.vms.at(0).frozen_since.has_value();
  };
  CHECK_FALSE(is_frozen(7min));
  CHECK(is_frozen(9min));
  bench.cluster.must(ReportBackupJob{job, {1, 2}}, test::n1);
  CHECK(is_frozen(2min));
}

}  // namespace backup_lateness_test
