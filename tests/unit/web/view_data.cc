// The views of backups, restore points, sites, storage, mirrors, tasks, forecasts and events.
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/api/backup_report.h"
#include "clusterd/model/api/history_line.h"
#include "clusterd/model/api/mirror_report.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/api/site_report.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/api/task_report.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/task.h"
#include "clusterd/notices/core.h"
#include "clusterd/web/view.h"
#include "clusterd/web/view_points.h"
#include "tests/support/catch.h"

namespace view_data_test {

using namespace clusterd;
using web::Json;

namespace {

constexpr std::size_t kMany = 5000;
constexpr std::size_t kMaxViewBytes = 50'000;

// These names are sorted like their numbers.
std::string numbered(std::size_t number) {
  return "vm" + std::to_string(10'000 + number);
}

// Returns a status in which each VM has a backup, a replica and a mirror without a problem.
StatusReport protected_vms(std::size_t count) {
  StatusReport status;
  status.synced = true;
  status.vms.resize(count);
  status.backups.repositories.emplace_back().name = "offsite";
  status.backups.repositories.emplace_back().name = "vault";
  RecoveryPlanReport& plan = status.disaster_recovery.plans.emplace_back();
  plan.name = "shop";
  plan.state = ReplicaCondition::ok;
  for (std::size_t i = 0; i < count; ++i) {
    VmBackupReport& backup = status.backups.vms.emplace_back();
    backup.name = numbered(i);
    backup.repository = "vault";
    backup.backup.state = BackupStatus::ok;
    plan.vms.push_back({.plan = "shop", .vm = numbered(i), .state = ReplicaCondition::ok});
    status.mirrors.push_back({.name = numbered(i), .state = MirrorCondition::healthy});
  }
  return status;
}

Json plan_in(const StatusReport& status) {
  return web::disaster_recovery_view(status).at("plans").at(0);
}

Json pool_with(std::uint64_t percent_used) {
  StorageReport storage;
  storage.synced = true;
  PoolReport& pool = storage.pools.emplace_back();
  pool.size = 100'000;
  pool.free = (100 - percent_used) * 1000;
  pool.reached_by = {"n1"};
  return web::storage_view(storage).at("pools").at(0);
}

}  // namespace

TEST_CASE("web view: among many VMs, the worst backup, replica and mirror come first") {
  StatusReport status = protected_vms(kMany);
  RecoveryPlanReport& plan = status.disaster_recovery.plans.at(0);
  status.backups.vms.back().copy.state = BackupStatus::failing;
  status.backups.vms.front().backup.state = BackupStatus::no_policy;
  plan.vms.back().state = ReplicaCondition::late;
  plan.problems.assign(kMany, notice::external_message("x"));
  status.mirrors.back().state = MirrorCondition::degraded;
  for (const Json& view :
       std::vector<Json>{web::backups_view(status), plan_in(status), web::mirrors_view(status)}) {
    CHECK(view.at("rows").at(0).at("name") == numbered(kMany - 1));
    CHECK(view.dump().size() < kMaxViewBytes);
  }
  CHECK_THAT(web::text_at(plan_in(status), "omitted"), Catch::StartsWith("4988 "));
  CHECK_THAT(web::text_at(web::mirrors_view(status), "omitted"), Catch::StartsWith("4950 "));
  const Json groups = web::backups_view(status).at("groups");
  REQUIRE(groups.size() == 2);
  CHECK(groups.at(0).at("code") == "no_policy");
  CHECK(groups.at(1).at("count") == kMany - 31);
}

TEST_CASE("web view: a replica within its RPO is not shown as ok if it has an alarm") {
  StatusReport status = protected_vms(2);
  CHECK(plan_in(status).at("tone") == "ok");
  const Notice alarm = notice::external_message("x");
  status.disaster_recovery.plans.at(0).vms.back().check_alarm = alarm;
  const Json plan = plan_in(status);
  CHECK(plan.at("tone") == "warn");
  CHECK(plan.at("rows").at(0).at("label") != "ok");
  CHECK(plan.at("rows").at(0).at("reasons").at(0) == web::notice_view(alarm));
}

TEST_CASE("web view: a plan shows a running test, and one whose copies are kept") {
  StatusReport status = protected_vms(1);
  CHECK(plan_in(status).at("open_test").is_null());
  status.disaster_recovery.plans.at(0).test_since = ClusterTime{1000};
  Task& task = status.tasks.emplace_back().task;
  task.kind = TaskKind::plan_test;
  task.subject = "shop";
  task.status = TaskStatus{TaskActivity::running};
  CHECK(plan_in(status).at("open_test").at("state") == "running");
  CHECK(plan_in(status).at("open_test").at("task") == task.id.str());
  task.status = TaskStatus{TaskActivity::kept};
  CHECK(plan_in(status).at("open_test").at("state") == "kept");
}

TEST_CASE("web view: a repository is listed again only if the VM's points there may have changed") {
  StatusReport status = protected_vms(2);
  // Returns the repositories whose versions differ after a job.
  const auto changed_by = [&](BackupJobKind kind, const std::string& vm) {
    const std::string before = web::point_listings(status, numbered(0));
    BackupJobReport& job = status.backups.finished.emplace_back();
    job.id = std::to_string(status.backups.finished.size());
    job.kind = kind;
    job.vm = vm;
    job.repository = "vault";
    job.copy_to = "offsite";
    const std::string after = web::point_listings(status, numbered(0));
    const std::size_t blank = after.find(' ');
    std::string changed;
    if (!before.starts_with(after.substr(0, blank + 1))) changed += "offsite";
    if (!before.ends_with(after.substr(blank))) changed += "vault";
    return changed;
  };
  CHECK(changed_by(BackupJobKind::backup, numbered(0)) == "vault");
  CHECK(changed_by(BackupJobKind::delete_point, numbered(0)) == "vault");
  CHECK(changed_by(BackupJobKind::copy, numbered(0)) == "offsite");
  CHECK(changed_by(BackupJobKind::prune, "") == "vault");
  CHECK(changed_by(BackupJobKind::test, numbered(0)).empty());
  CHECK(changed_by(BackupJobKind::backup, numbered(1)).empty());
  const std::string before = web::point_listings(status, numbered(0));
  ++status.config_version;
  CHECK(web::point_listings(status, numbered(0)) != before);
}

TEST_CASE("web view: the points of a VM without a policy are listed in every repository") {
  StatusReport status = protected_vms(1);
  status.backups.vms.at(0).repository.clear();
  status.backups.vms.at(0).backup.state = BackupStatus::no_policy;
  CHECK_THAT(web::point_listings(status, numbered(0)), Catch::Matches("offsite:\\w+ vault:\\w+"));
}

TEST_CASE("web view: a storage with less than a tenth of its space free has a warning") {
  CHECK(pool_with(28).at("tone") == "ok");
  CHECK(pool_with(90).at("shortage").is_null());
  CHECK(pool_with(91).at("shortage").at("tone") == "warn");
  CHECK(pool_with(95).at("tone") == "warn");
  CHECK(pool_with(95).at("access").at("tone") == "ok");
  CHECK(pool_with(100).at("tone") == "bad");
}

TEST_CASE("web view: of many unused volumes, the largest are shown") {
  StorageReport storage;
  storage.pools.emplace_back();
  for (std::size_t i = 0; i < kMany; ++i) {
    VolumeReport& volume = storage.volumes.emplace_back();
    volume.name.name = numbered(i);
    volume.record.size = i;
  }
  storage.volumes.back().used_by = "db";
  const Json view = web::storage_view(storage);
  CHECK(view.at("unused").at(0).at("name") == numbered(kMany - 2));
  CHECK_THAT(web::text_at(view, "omitted"), Catch::StartsWith("4949 "));
}

TEST_CASE("web view: a long queue does not hide a blocked task") {
  TaskListReport list;
  list.tasks.resize(kMany);
  list.tasks.back().task.status = TaskStatus{TaskActivity::blocked};
  const Json view = web::tasks_view(list);
  CHECK(view.at("rows").at(0).at("state") == "blocked");
  CHECK_THAT(web::text_at(view, "omitted"), Catch::StartsWith("4900 "));
}

TEST_CASE("web view: a forecast of many moves is short, and keeps the VMs that stay down") {
  ForecastReport forecast;
  for (std::size_t i = 0; i < kMany; ++i) {
    forecast.actions.push_back({numbered(i), ActionKind::start, "n", std::to_string(i % 100)});
  }
  forecast.unrecovered.push_back({"db", "n"});
  const Json steps = web::forecast_view(forecast).at("steps");
  CHECK(steps.size() < 30);
  CHECK(steps.back().at("action") == "unrecovered");
  std::size_t vms = 0;
  for (const Json& step : steps) vms += step.at("count").get<std::size_t>();
  CHECK(vms == kMany + 1);
}

TEST_CASE("web view: only the shown events are parsed, and their kind may be unknown") {
  std::vector<HistoryLine> lines(3);
  lines[0].json = "not JSON";
  lines[1].json = R"({"kind": "later", "code": "c", "message": "m"})";
  lines[2].json = R"({"kind": "view_installed", "code": "c", "message": "m", "by": null})";
  CHECK(web::events_view(lines, 1, false).at(0).at("kind") == "later");
  CHECK(web::events_view(lines, 2, true).size() == 2);
}

}  // namespace view_data_test
