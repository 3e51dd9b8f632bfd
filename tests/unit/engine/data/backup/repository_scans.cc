// Scans, the checks of repositories on each node, and the memory of jobs.

#include "clusterd/engine/admin/status/backup_status.h"
#include "clusterd/engine/data/backup/job_memory.h"
#include "clusterd/engine/data/backup/job_request.h"
#include "clusterd/engine/data/backup/repository_monitor.h"
#include "clusterd/model/data/point_scan.h"
#include "clusterd/notices/repositories.h"
#include "tests/support/backup_bench.h"
#include "tests/support/catch.h"

namespace repository_scans_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;
using Kind = BackupJobKind;

struct ScanBench : BackupBench {
  ScanBench() { policy().every = 0h; }

  void back_up() {
    cluster.wait(1s);
    const OpId job = begin({Kind::backup, web, "vault"});
    listed.push_back({{backups().jobs.at(job).task.point, state().time}, state().time, true});
    end_job(job);
  }
  OpId begin(const BackupTask& task) {
    cluster.wait(1s);
    const OpId job = request(task);
    REQUIRE(begin_job() == job);
    return job;
  }
  OpId begin_scan() { return begin({Kind::scan, std::nullopt, "vault"}); }
  BackupResult list(const OpId& job) {
    BackupResult result;
    result.scan.vms[web] = compare_points(job_request(state(), job).expected.at(web), listed);
    return result;
  }
  void end(const OpId& job, const BackupResult& result) {
    cluster.must(EndBackupJob{job, result}, backups().jobs.at(job).run->executor.node);
  }
  void scan() {
    const OpId job = begin_scan();
    end(job, list(job));
  }
  RepositoryState& record() { return cluster.state().backups.repositories.at("vault"); }
  BackupReport report() { return report_backups(state(), true, cluster_now()); }
  VmBackupReport web_report() {
    const BackupReport all = report();
    return *std::ranges::find(all.vms, "web", &VmBackupReport::name);
  }

  std::vector<ListedPoint> listed;
};

TEST_CASE_METHOD(ScanBench, "A new point does not hide the loss of an older one") {
  back_up();
  back_up();
  scan();
  listed.erase(listed.begin());
  back_up();
  scan();
  CHECK(web_report().points.value().count == 2);
  CHECK(record().loss.value().points == 1);
  CHECK(report().repositories.at(0).alarms.at(0) == notice::alarm_points_lost);
  scan();
  CHECK_FALSE(record().loss);
}

TEST_CASE_METHOD(ScanBench, "The points of another cluster are counted, and may be pruned by it") {
  listed.push_back({{"foreign", state().time}, state().time, false});
  back_up();
  scan();
  CHECK(web_report().points.value().count == 2);
  listed.erase(listed.begin());
  scan();
  CHECK_FALSE(record().loss);
}

TEST_CASE_METHOD(ScanBench, "A later point does not replace the recorded one that has vanished") {
  back_up();
  listed.front().point.id = "forged";
  scan();
  CHECK(web_report().backup.state == BackupStatus::lost);
  CHECK(web_report().backup.reason == notice::alarm_point_missing);
  policy().every = 1h;
  end_job(begin_job());
  CHECK(web_report().backup.state == BackupStatus::ok);
}

TEST_CASE_METHOD(ScanBench, "A prune explains as many missing points as it has removed") {
  for (int i = 0; i < 3; ++i) back_up();
  scan();
  const bool overlaps = GENERATE(false, true);
  const std::uint32_t gone = GENERATE(1U, 2U);
  const OpId early = begin_scan();
  const BackupResult before_prune = list(early);
  if (!overlaps) end(early, before_prune);
  const OpId pruning = begin({Kind::prune, std::nullopt, "vault"});
  CHECK(job_request(state(), pruning).kept_points.contains(listed.back().point.id));
  end(pruning, {.points_removed = 1});
  if (overlaps) end(early, before_prune);
  listed.erase(listed.begin(), listed.begin() + gone);
  scan();
  CHECK(record().loss.has_value() == (gone == 2));
}

TEST_CASE_METHOD(ScanBench, "A failed prune explains a loss only if its removal had begun") {
  back_up();
  back_up();
  scan();
  const bool untouched = GENERATE(false, true);
  end(begin({Kind::prune, std::nullopt, "vault"}),
      {.error = BackupError::repository_unreachable, .untouched = untouched});
  listed.erase(listed.begin());
  scan();
  CHECK(record().loss.has_value() == untouched);
}

TEST_CASE_METHOD(ScanBench, "A scan beside the deletion of the newest point reports no loss") {
  back_up();
  scan();
  const std::string point = listed.back().point.id;
  const OpId deleting = begin({Kind::delete_point, web, "vault", {}, point});
  listed.clear();
  const OpId job = begin_scan();
  const BackupResult found = list(job);
  const bool ends_first = GENERATE(false, true);
  if (ends_first) end(deleting, {.point = point});
  end(job, found);
  CHECK_FALSE(record().loss);
  CHECK(web_report().backup.state != BackupStatus::lost);
}

TEST_CASE_METHOD(ScanBench, "A backup that no scan has verified in time is not ok") {
  back_up();
  policy().every = 24h;
  vault().scan_every = 1h;
  cluster.wait(89min);
  CHECK(web_report().backup.state == BackupStatus::ok);
  cluster.wait(2min);
  CHECK(web_report().backup.reason == notice::backup_point_unverified);
  CHECK_FALSE(is_backed_up(web_report()));
  const OpId job = begin_job();
  end(job, list(job));
  CHECK(web_report().backup.state == BackupStatus::ok);
}

TEST_CASE_METHOD(ScanBench, "Jobs share the memory of their node, but one can always run") {
  cluster.state().config.cluster.parallel_backups_per_node = 4;
  vault().parallel_jobs = 4;
  record().blobs = 1'000'000;
  const std::uint64_t each = job_memory(state(), {Kind::backup, web, "vault"});
  const std::uint64_t fitting = GENERATE(0U, 2U);
  cluster.state().config.cluster.backup_memory_per_node = (fitting + 1) * each - 1;
  for (const char* name : {"a", "b", "c"}) add_vm(name, "n1");
  CHECK(begin_jobs().size() == std::max<std::uint64_t>(fitting, 1));
  if (fitting != 0) return;
  CHECK(report().repositories.at(0).alarms.at(0) == notice::alarm_repository_too_large);
}

TEST_CASE_METHOD(ScanBench, "Small jobs do not starve one that waits for memory") {
  cluster.state().config.cluster.parallel_backups_per_node = 4;
  add_repository("small");
  record().blobs = 100'000'000;
  const VmId first = add_vm("first", "n1", "small");
  const OpId running = begin_job();
  CHECK(backups().jobs.at(running).task.vm == first);
  request({Kind::backup, web, "vault"});
  add_vm("second", "n1", "small");
  CHECK(planned().empty());
  end_job(running);
  CHECK(backups().jobs.at(begin_job()).task.vm == web);
}

struct MonitorBench : ScanBench {
  // Returns the check that begins after `elapsed`, and replies to it.
  CheckRepository check(Duration elapsed, const RepositoryChecked& reply) {
    next_step(elapsed);
    monitor.reconcile(*this);
    const CheckRepository asked = only<CheckRepository>();
    next_step();
    monitor.on(*this, reply, readiness);
    monitor.reconcile(*this);
    for (const ReportRepositories& entry : all<ReportRepositories>()) cluster.must(entry, n1);
    return asked;
  }

  RepositoryMonitor monitor;
  ReadinessMonitor readiness;
};

TEST_CASE_METHOD(MonitorBench, "A wrong password stands until the repository is opened again") {
  CHECK(check(0s, {"vault", {BackupError::wrong_password}, Digest(1)}).known_inputs == Digest{});
  CHECK(check(30s, {"vault", {}, Digest(1)}).known_inputs == Digest(1));
  CHECK(none<ReportRepositories>());
  CHECK(report().repositories.at(0).alarms.at(0) == notice::alarm_repository_unusable);
  SECTION("because its file has changed") {
    check(30s, {"vault", {}, Digest(2)});
  }
  SECTION("because that is due") {
    CHECK(check(kRepositoryOpenInterval, {"vault", {}, Digest(1)}).known_inputs == Digest{});
  }
  SECTION("because an operator has asked for it") {
    cluster.must(ClusterCommandEntry{ClusterCommandKind::recheck});
    CHECK(check(0s, {"vault", {}, Digest(1)}).known_inputs == Digest{});
    CHECK(state().nodes.at(n1).checks.repositories_completed == 1);
  }
  CHECK_FALSE(backups().is_unusable("vault", n1));
}

TEST_CASE_METHOD(MonitorBench, "Free space is reported in steps, and raises an alarm when low") {
  const auto with_free = [](std::uint64_t bytes) {
    return RepositoryChecked{"vault", {.free_bytes = bytes, .total_bytes = 10'000}, Digest(1)};
  };
  check(0s, with_free(1100));
  check(30s, with_free(1050));
  CHECK(none<ReportRepositories>());
  CHECK(report().repositories.at(0).alarms.empty());
  check(30s, with_free(990));
  CHECK(report().repositories.at(0).alarms.at(0) == notice::alarm_repository_space_low);
}

}  // namespace repository_scans_test
