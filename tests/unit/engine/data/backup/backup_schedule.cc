// Which backup jobs begin when, and the checks of their configuration.

#include "clusterd/base/rfc3339.h"
#include "clusterd/config/time_zone.h"
#include "clusterd/engine/data/backup/job_commands.h"
#include "clusterd/engine/data/backup/job_request.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/schedule.h"
#include "clusterd/engine/whatif/retention_changes.h"
#include "clusterd/model/config/check_backups.h"
#include "clusterd/model/config/time_window.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_server.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/backup_bench.h"
#include "tests/support/catch.h"
#include "tests/support/tasks.h"

namespace backup_schedule_test {

using namespace clusterd;
using namespace clusterd::config;
using namespace clusterd::test;
using namespace std::chrono_literals;
using enum BackupJobKind;

namespace {

ClusterTime on_day(int day, Duration time) {
  return ClusterTime{} + (24h * (30000 + day) + time);
}

}  // namespace

TEST_CASE("A time window needs a time zone, and may span midnight") {
  for (const char* text :
       {"", "22:00-06:00", "22:00-06:00 CET", "22:00-22:00 UTC", "24:00-06:00 UTC",
        "22:00-06:00 UTC+1", "22:00-06:00 UTC+15:00", "2a:00-06:00 UTC"}) {
    CAPTURE(text);
    CHECK_FALSE(TimeWindow::parse(text, {}));
  }
  const TimeWindow east = TimeWindow::parse("00:30-06:00 UTC+02:00", {}).value();
  CHECK(east.next_open(on_day(0, 12h)) == on_day(0, 22h + 30min));
  CHECK(east.next_open(on_day(1, 3h)) == on_day(1, 3h));
  CHECK(east.next_open(on_day(1, 4h)) == on_day(1, 22h + 30min));
  const TimeWindow west = TimeWindow::parse("22:00-06:00 UTC-03:30", {}).value();
  CHECK(west.next_open(on_day(0, 0h)) == on_day(0, 1h + 30min));
}

TEST_CASE("A window without an offset follows daylight saving time in the cluster's time zone") {
  CHECK_FALSE(read_time_zone("Europe/Atlantis"));
  CHECK_FALSE(read_time_zone("/etc/localtime"));
  const UtcOffsets berlin = read_time_zone("Europe/Berlin").value();
  const auto opens = [&](const char* text, const char* after) {
    return format_time(TimeWindow::parse(text, berlin)->next_open(parse_time(after).value()));
  };
  CHECK(opens("22:00-06:00", "2027-01-10T12:00:00Z") == "2027-01-10T21:00:00.000Z");
  CHECK(opens("22:00-06:00", "2057-07-10T12:00:00Z") == "2057-07-10T20:00:00.000Z");
  CHECK(opens("22:00-06:00 UTC", "2027-07-10T12:00:00Z") == "2027-07-10T22:00:00.000Z");
  // On 2027-03-28, the clocks skip from 02:00 to 03:00.
  CHECK(opens("22:00-06:00", "2027-03-28T04:00:00Z") == "2027-03-28T20:00:00.000Z");
  CHECK(opens("02:00-03:00", "2027-03-27T12:00:00Z") == "2027-03-28T01:00:00.000Z");
  CHECK(opens("02:00-03:00", "2027-03-28T01:30:00Z") == "2027-03-28T01:30:00.000Z");
  // On 2027-10-31, they repeat that hour.
  CHECK(opens("02:15-02:45", "2027-10-31T00:50:00Z") == "2027-11-01T01:15:00.000Z");
}

TEST_CASE("A daily backup is not skipped on the day that has 23 hours") {
  BackupBench bench;
  bench.cluster.state().config.cluster.utc_offsets = read_time_zone("Europe/Berlin").value();
  bench.policy().every = 24h;
  bench.policy().window = "22:00-22:30";
  bench.cluster.state().time = parse_time("2027-03-27T21:05:00Z").value();
  bench.end_job(bench.begin_job());
  CHECK(next_backup(bench.state(), bench.web) == parse_time("2027-03-28T20:00:00Z"));
}

TEST_CASE("Windows and the dates of points follow the wall clocks, and not the cluster time") {
  BackupBench bench;
  bench.policy().every = 24h;
  bench.policy().window = "22:00-06:00 UTC";
  ClusterState& state = bench.cluster.state();
  for (auto& [id, node] : state.nodes) node.checks.calendar.clock_offset_ms = Duration(9h).count();
  state.time = on_day(0, 12h);
  CHECK(bench.planned().empty());
  state.time = on_day(0, 13h);
  CHECK(job_request(state, bench.begin_job()).date == on_day(0, 22h));
}

TEST_CASE("A daily backup that begins late in its window is due at the next opening") {
  BackupBench bench;
  bench.policy().every = 24h;
  bench.policy().window = "22:00-06:00 UTC";
  bench.cluster.state().time = on_day(0, 12h);
  CHECK(bench.planned().empty());
  CHECK(plan_backups(bench.state(), bench.cluster_now()).next == on_day(0, 22h));
  bench.cluster.state().time = on_day(1, 5h + 59min);
  bench.end_job(bench.begin_job());
  CHECK(next_backup(bench.state(), bench.web) == on_day(1, 22h));
}

TEST_CASE("Thirty VMs that are due at once stay within the limits, and each is backed up once") {
  BackupBench bench;
  for (int i = 1; i < 30; ++i)
    bench.add_vm("vm" + std::to_string(i), "n" + std::to_string(i % 3 + 1));
  for (int ended = 0; ended < 30; ++ended) {
    bench.begin_jobs();
    std::set<NodeId> nodes;
    for (const auto& [id, job] : bench.backups().jobs) {
      REQUIRE(nodes.insert(job.run->executor.node).second);
    }
    REQUIRE((nodes.size() == 1 || nodes.size() == 2));
    bench.end_job(OpId(bench.backups().jobs.begin()->first));
  }
  CHECK(bench.planned().empty());
  for (const auto& [vm, record] : bench.backups().vms) CHECK(record.totals.backups == 1);
}

TEST_CASE("A requested restore test that has no node reports the cause") {
  BackupBench bench;
  bench.policy().every = 0h;
  for (auto& [id, node] : bench.cluster.state().nodes) node.maintenance = true;
  const OpId job = bench.request({BackupJobKind::test, bench.web, "vault"});
  CHECK(why_waiting(bench.state(), job).value().contains(notice::excluded_maintenance));
}

TEST_CASE("An intent that exceeds a limit, or whose job is no longer due, is rejected") {
  BackupBench bench;
  const StartBackupJob first = bench.planned().at(0);
  const OpId job = bench.begin_job();
  const VmId beside = bench.add_vm("beside", "n1");
  CHECK(bench.cluster.deliver(StartBackupJob{{}, {backup, beside, "vault"}, first.on}).rejection ==
        notice::backup_node_busy);
  bench.vault().parallel_jobs = 1;
  const VmId far = bench.add_vm("far", "n2");
  const StartBackupJob second{{}, {backup, far, "vault"}, bench.cluster.host("n2")};
  CHECK(bench.cluster.deliver(second).rejection == notice::backup_repository_busy);
  bench.end_job(job);
  CHECK(bench.cluster.deliver(first).rejection == notice::backup_job_stale);
}

TEST_CASE("A failing backup is retried with backoff, after the other VMs") {
  BackupBench bench;
  bench.cluster.wait(1s);
  const VmId other = bench.add_vm("other", "n1");
  bench.end_job(bench.begin_job(), BackupError::scratch_full);
  bench.cluster.wait(30s);
  REQUIRE(bench.planned().at(0).task.vm == other);
  bench.end_job(bench.begin_job());
  for (const Duration delay : {60s, 120s, 240s}) {
    bench.end_job(bench.begin_job(), BackupError::scratch_full);
    bench.cluster.wait(delay - 1ms);
    CHECK(bench.planned().empty());
    bench.cluster.wait(1ms);
  }
  bench.end_job(bench.begin_job());
  CHECK_FALSE(bench.backups().vms.at(bench.web).backup.failure);
  CHECK(bench.backups().vms.at(bench.web).totals.failures == 4);
}

TEST_CASE("A prune waits for an idle repository at first, and then drains it") {
  BackupBench bench;
  bench.vault().prune_every = 4h;
  bench.vault().check_every = 0h;
  bench.end_job(bench.begin_job());
  bench.cluster.wait(1h);
  const OpId running = bench.begin_job();
  bench.cluster.wait(3h + 1min);
  bench.add_vm("early", "n2");
  bench.end_job(bench.begin_job());
  bench.cluster.wait(1h);
  CHECK(bench.planned().empty());
  bench.end_job(running);
  bench.end_job(bench.begin_job());  // web was due before the prune
  const OpId pruning = bench.begin_job();
  CHECK(bench.backups().jobs.at(pruning).task.kind == prune);
  CHECK(bench.planned().empty());
  bench.end_job(pruning);
  CHECK(bench.planned().at(0).task.kind == backup);
}

TEST_CASE("A repository keeps a slot for a VM whose node is busy with another repository") {
  BackupBench bench;
  const OpId running = bench.begin_job();
  bench.add_repository("second").parallel_jobs = 1;
  const VmId older = bench.add_vm("older", "n1", "second");
  bench.cluster.wait(1s);
  bench.add_vm("newer", "n2", "second");
  CHECK(bench.planned().empty());
  bench.end_job(running);
  CHECK(bench.planned().at(0).task.vm == older);
}

TEST_CASE("Each new point is copied, and the policy's target overrides the repository's") {
  BackupBench bench;
  bench.add_repository("offsite");
  bench.add_repository("tape");
  bench.vault().copy_to = "offsite";
  bench.policy().keep.last = 3;
  bench.policy().copy_to = GENERATE("", "tape");
  const std::string target = bench.policy().copy_to.empty() ? "offsite" : "tape";
  for (int round = 0; round < 2; ++round) {
    bench.end_job(bench.begin_job());
    const OpId job = bench.begin_job();
    CHECK(job_request(bench.state(), job).copy_to.value().name == target);
    bench.end_job(job);
    CHECK(bench.planned().empty());
    if (round == 0) bench.cluster.wait(1h);
  }
  bench.request({prune, std::nullopt, target});
  CHECK(job_request(bench.state(), bench.begin_job()).retention.at(bench.web).last == 3);
}

TEST_CASE("An append-only repository is checked, but the cluster removes nothing from it") {
  BackupBench bench;
  bench.end_job(bench.begin_job());
  REQUIRE(next_job(bench.state(), {prune, std::nullopt, "vault"}));
  bench.vault().append_only = true;
  CHECK_FALSE(next_job(bench.state(), {prune, std::nullopt, "vault"}));
  CHECK(next_job(bench.state(), {check, std::nullopt, "vault"}));
  CHECK(task_problem(bench.state(), {prune, std::nullopt, "vault"}) ==
        notice::repository_append_only);
  CHECK(task_problem(bench.state(), {delete_point, bench.web, "vault", {}, "p1"}) ==
        notice::repository_append_only);
}

TEST_CASE("An append-only repository needs a REST server, and its password needs TLS and a user") {
  BackupBench bench;
  bench.vault().append_only = true;
  CHECK(check_backups(bench.state().config).at(0).notice == notice::repository_append_only_invalid);
  bench.vault().secrets[kRestPasswordSecret] = "/etc/login";
  for (const char* location : {"rest:http://user@host/", "rest:https://host/a@b"}) {
    bench.vault().location = location;
    CHECK(check_backups(bench.state().config).at(0).notice == notice::repository_login_invalid);
  }
  bench.vault().location = "rest:https://user@host:8000/";
  CHECK(check_backups(bench.state().config).empty());
}

TEST_CASE("A change that lets points be removed earlier causes a warning") {
  BackupBench bench;
  bench.policy().keep = {.daily = 7, .min_age = 48h};
  Configuration before = bench.state().config;
  const auto warning = [&]() -> std::optional<Notice> {
    const auto findings = retention_findings(before, bench.state().config);
    REQUIRE(findings.size() <= 1);
    return findings.empty() ? std::nullopt : std::optional(findings[0].notice);
  };
  for (const Retention& longer : {Retention{}, Retention{.last = 1, .daily = 8, .min_age = 48h}}) {
    bench.policy().keep = longer;
    CHECK_FALSE(warning());
  }
  for (const Retention& shorter : {Retention{.daily = 6, .min_age = 48h}, Retention{.daily = 9}}) {
    bench.policy().keep = shorter;
    CHECK(warning() == notice::retention_shortened);
  }
  bench.vault().append_only = true;
  CHECK(warning() == notice::retention_not_applied);
  before = bench.state().config;
  bench.vault().append_only = false;
  CHECK(warning() == notice::repository_no_longer_append_only);

  before.sites["dr"].min_point_age = 1h;
  before.recovery_plans["shop"].history = 1h;
  Configuration after = before;
  after.sites["dr"].min_point_age = after.recovery_plans["shop"].history = 1min;
  CHECK(retention_findings(before, after).size() == 2);
  CHECK(retention_findings(after, before).empty());
}

TEST_CASE("A copy that does not end delays other copies and a prune, but no backup") {
  BackupBench bench;
  bench.add_repository("offsite");
  bench.vault().copy_to = "offsite";
  bench.vault().parallel_jobs = 1;
  bench.end_job(bench.begin_job());
  const OpId copying = bench.begin_job();
  REQUIRE(bench.backups().jobs.at(copying).task.kind == BackupJobKind::copy);
  const bool prunes = GENERATE(false, true);
  if (prunes) bench.request({prune, std::nullopt, "vault"});
  const VmId beside = bench.add_vm("beside", "n1");
  const OpId job = bench.begin_job();
  CHECK(bench.backups().jobs.at(job).task.vm == beside);
  bench.end_job(job);
  CHECK(bench.planned().empty());
  bench.end_job(copying);
  CHECK(bench.backups().jobs.at(bench.begin_job()).task.kind ==
        (prunes ? prune : BackupJobKind::copy));
}

TEST_CASE("Backups and prunes name their cluster") {
  BackupBench bench;
  bench.cluster.state().cluster = ClusterId{bench.web.uuid};
  const OpId job = bench.begin_job();
  CHECK(job_request(bench.state(), job).cluster == bench.state().cluster);
  bench.end_job(job);
  bench.request({prune, std::nullopt, "vault"});
  CHECK(job_request(bench.state(), bench.begin_job()).cluster == bench.state().cluster);
}

TEST_CASE("A VM whose newest point is out of reach counts as not backed up") {
  BackupBench bench;
  bench.end_job(bench.begin_job());
  const std::string point = bench.backups().vms.at(bench.web).backup.success->task.point;
  SECTION("because the point was deleted") {
    bench.request({delete_point, bench.web, "vault", {}, point});
    const OpId job = bench.begin_job();
    bench.cluster.must(EndBackupJob{job, {.point = point}}, n1);
  }
  SECTION("because the repository has moved") {
    ChangeConfiguration change = bench.cluster.change();
    (change.upsert.repositories["vault"] = bench.vault()).location = "/srv/elsewhere";
    bench.cluster.must(change);
  }
  SECTION("because the policy names another repository") {
    bench.add_repository("second");
    bench.protect("web", "second");
  }
  CHECK_FALSE(bench.backups().vms.at(bench.web).backup.success);
  CHECK(bench.planned().size() == 1);
}

TEST_CASE("A repository cannot be deleted while a job uses it") {
  BackupBench bench;
  bench.policy().every = 0h;
  bench.add_repository("second");
  bench.request({backup, bench.web, "second"});
  const OpId job = bench.begin_job();
  ChangeConfiguration change = bench.cluster.change();
  change.deletions = {{ConfigSection::repositories, "second"}};
  CHECK(bench.cluster.deliver(change).rejection.value().contains(notice::repository_in_use));
  bench.end_job(job);
  CHECK_FALSE(bench.backups().vms.at(bench.web).backup.success);
  bench.cluster.must(change);
}

TEST_CASE("Mistakes in repositories and backup policies are errors") {
  BackupBench bench;
  const auto error = [&] { return check_backups(bench.state().config).at(0).notice; };
  REQUIRE(check_backups(bench.state().config).empty());
  bench.policy().window = "22:00-06:00";
  CHECK(error() == notice::backup_window_invalid);
  bench.policy().copy_to = "vault";
  CHECK(error() == notice::repository_copy_to_itself);
  bench.policy().repository = "missing";
  CHECK(error() == notice::repository_unknown);
  bench.policy().repository = "";
  CHECK(error() == notice::backup_repository_missing);
  bench.add_repository("wault").location = "/srv/vault/";
  CHECK(error() == notice::repository_same_as);
  bench.vault().secrets["LD_PRELOAD"] = "/etc/file";
  CHECK(error() == notice::repository_secret_invalid);
  bench.vault().secrets.clear();
  CHECK(error() == notice::repository_password_missing);
  bench.vault().location = "rest:https://user:secret@host/";
  CHECK(error() == notice::repository_location_secret);
  bench.vault().location = "relative/path";
  CHECK(error() == notice::repository_location_invalid);
}

TEST_CASE_METHOD(BackupBench, "A request for a job that can never run is rejected with its cause") {
  using enum BackupJobKind;
  const auto rejection = [&](const auto& command) -> std::optional<Notice> {
    const auto entry = entry_for(state(), command);
    if (const auto* notice = std::get_if<Notice>(&entry)) return *notice;
    return task_problem(state(), std::get<BackupCommandEntry>(entry).task);
  };
  cluster.vm("plain", {.on = "n2"});
  const std::string deleted = VmId{numbered_uuid(3, 77)}.str();
  CHECK(rejection(BackupCommand{backup, "mail"}) == notice::unknown_vm);
  CHECK(rejection(CancelBackup{{}, "mail"}) == notice::unknown_vm);
  CHECK(rejection(BackupCommand{backup, "plain"}) == notice::backup_no_policy);
  CHECK(rejection(BackupCommand{copy, "plain", "vault"}) == notice::backup_no_copy_target);
  CHECK(rejection(BackupCommand{copy, "web"}) == notice::backup_no_copy_target);
  CHECK(rejection(BackupCommand{backup, "web", "cellar"}) == notice::repository_unknown);
  CHECK(rejection(BackupCommand{prune, "web"}) == notice::backup_task_invalid);
  CHECK(rejection(BackupCommand{delete_point, "web"}) == notice::backup_task_invalid);
  CHECK(task_problem(state(), {copy, web, "vault", "cellar"}) == notice::repository_unknown);
  CHECK(task_problem(state(), {copy, web, "vault", "vault"}) == notice::backup_task_invalid);
  CHECK(task_problem(state(), {backup, web, "vault", "cellar"}) == notice::backup_task_invalid);
  // Only a deletion accepts the UUID of a VM that is no longer declared.
  CHECK(rejection(BackupCommand{backup, deleted, "vault"}) == notice::unknown_vm);
  CHECK_FALSE(rejection(BackupCommand{delete_point, deleted, "vault", "old"}));
  CHECK_FALSE(rejection(BackupCommand{backup, "plain", "vault"}));
}

TEST_CASE_METHOD(BackupBench, "A client learns why its job waits, and then how it has ended") {
  policy().every = Duration(0);
  const BackupTask task{BackupJobKind::backup, web, "vault"};
  const OpId first = request(task);
  REQUIRE(begin_job() == first);
  const OpId second = request(task);
  CHECK_FALSE(result_reply(state(), second));
  CHECK(task_reply(state(), {second}, TaskGoal::accepted).value().code == ReplyCode::done);
  CHECK(task_progress(state(), {first}, cluster_now()) == notice::backup_job_progress);
  CHECK(task_progress(state(), {second}, cluster_now()).contains(notice::backup_vm_has_job));

  cluster.must(EndBackupJob{first, {.detail = "silent", .full_read = FullRead::disk_changed}}, n1);
  const ControlReply stored = result_reply(state(), first).value();
  CHECK(stored.code == ReplyCode::done);
  REQUIRE(stored.notices.size() == 3);
  CHECK(stored.notices[1] == notice::backup_full_read);
  CHECK(stored.notices[2] == notice::backup_not_quiesced);

  cluster.must(std::get<BackupCommandEntry>(entry_for(state(), CancelBackup{{}, "web"})));
  CHECK(result_reply(state(), second).value().code == ReplyCode::rejected);
  CHECK(result_reply(state(), OpId{Epoch(9), LogIndex(9)}).value().code == ReplyCode::unknown);
}

TEST_CASE_METHOD(BackupBench, "If the newest point is deleted, its predecessor dates the backup") {
  const ClusterTime earlier = cluster_now();
  next_step(std::chrono::minutes(10));
  end_job(begin_job());
  VmBackups& record = cluster.state().backups.vms.at(web);
  const std::string newest = record.backup.success.value().task.point;
  record.copy.success = record.backup.success;
  const auto remove = [&](const std::string& point, std::optional<RemainingPoint> remaining) {
    const OpId job = request({BackupJobKind::delete_point, web, "vault", {}, point});
    REQUIRE(begin_job() == job);
    cluster.must(EndBackupJob{job, {.point = point, .remaining = remaining}},
                 backups().jobs.at(job).run->executor.node);
  };
  remove("oldest", RemainingPoint{newest, cluster_now()});
  CHECK(record.backup.success.value().task.point == newest);
  remove(newest, RemainingPoint{"older", earlier});
  CHECK(record.backup.success.value().task.point == "older");
  CHECK(record.backup.success.value().started == earlier);
  CHECK(record.copy.success.value().task.point == "older");
  remove("older", std::nullopt);
  CHECK_FALSE(record.backup.success);
}

TEST_CASE_METHOD(BackupBench, "The test of an older point counts only if it finds damage") {
  const auto test = [&](const std::string& point, std::optional<BackupError> error) {
    const OpId job = request({BackupJobKind::test, web, "vault", {}, point});
    REQUIRE(begin_job() == job);
    cluster.must(EndBackupJob{job, {.error = error, .point = point}},
                 backups().jobs.at(job).run->executor.node);
  };
  policy().every = Duration(0);
  const BackupSeries& tests = backups().vms.at(web).test;
  test("older", std::nullopt);
  request({BackupJobKind::backup, web, "vault"});
  end_job(begin_job());
  test("older", std::nullopt);
  test("older", BackupError::test_failed);
  CHECK_FALSE(tests.success);
  CHECK_FALSE(tests.failure);
  test(backups().vms.at(web).backup.success.value().task.point, std::nullopt);
  CHECK(tests.success);
  test("older", BackupError::repository_damaged);
  CHECK(tests.failure);
}

TEST_CASE_METHOD(BackupBench, "Jobs share the bandwidth of a repository, but a restore is free") {
  vault().bandwidth = 8;
  vault().parallel_jobs = 4;
  CHECK(access_to(state(), "vault", BackupJobKind::backup).bandwidth == 2048);
  CHECK(access_to(state(), "vault", BackupJobKind::prune).bandwidth == 8192);
  CHECK(access_to(state(), "vault", BackupJobKind::restore).bandwidth == 0);
}

}  // namespace backup_schedule_test
