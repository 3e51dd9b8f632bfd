#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/backup/backup_status.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/render.h"
#include "tests/support/backup_records.h"
#include "tests/support/catch.h"

namespace backup_output_test {

using namespace clusterd;
using namespace clusterd::ctl;

TEST_CASE("backup output: every problem precedes the table, and every VM has a row") {
  test::ClusterBuilder cluster = test::ClusterBuilder().node("n1").node("n2");
  cluster.state().time = ClusterTime{1'797'477'120'000};
  for (const char* vm : {"web1", "app1", "db1", "web2", "app2", "db2", "bare"}) {
    cluster.vm(vm, {.on = "n2"});
  }
  test::add_mixed_backups(cluster);
  const ClusterState& state = cluster.state();
  const LocalView local{.quorate = true, .active = true};
  const BackupReport backups = report_current_status(state, local, state.time, nullptr).backups;
  const std::string text = format_backups(backups, state.time, false);
  INFO(text);
  std::size_t problems = 0;
  for (const VmBackupReport& vm : backups.vms) {
    CHECK(text.find("\n" + vm.name + " ") != text.npos);
    for (const auto& reason : {vm.backup.reason, vm.test.reason}) {
      if (!reason) continue;
      ++problems;
      CHECK(text.find(render(reason)) < text.find("\n\n"));
    }
  }
  CHECK(problems == 3);
  CHECK(format_test_checks(backups.finished.back()).find("not_run") != text.npos);
}

TEST_CASE("backup output: the summary warns only if an expected backup is missing") {
  using enum BackupStatus;
  const BackupStatus state = GENERATE(off, pending, no_policy, overdue, failing, lost, unknown);
  StatusReport status;
  status.backups.repositories.emplace_back();
  status.synced = true;
  status.backups.vms.emplace_back().backup.state = state;
  ::unsetenv("NO_COLOR");
  const bool warns = format_backup_summary(status, true) != format_backup_summary(status, false);
  CHECK(warns == (state != off && state != pending));
  CHECK_THAT(format_backup_summary(status, false),
             Catch::Contains("1 VM") && !Catch::Contains("0"));
}

TEST_CASE("backup output: a progress bar is full only at the end, and fits its line") {
  constexpr std::uint64_t kHuge = std::uint64_t{1} << 60;
  CHECK(format_progress("x", 1, 2, 80) == "[##########----------]  50% x");
  CHECK(format_progress("x", kHuge - 1, kHuge, 80) == "[###################-]  99% x");
  CHECK(format_progress("x", 3, 2, 80) == "[####################] 100% x");
  CHECK(format_progress("a\n\033b", 5, 0, 80) == "a ?b");
  CHECK(format_progress(std::string(200, 'x'), 1, 2, 40).size() == 40);
}

TEST_CASE("backup output: a location selects a repository without a daemon") {
  const Options options{.run_dir = "/nonexistent"};
  RepositoryArguments arguments{"s3:https://host/bucket", "/key", {"AWS_ACCESS_KEY_ID=/id"}};
  const auto found = std::get<SelectedRepository>(find_repository(options, arguments, "db"));
  CHECK(found.access.location == arguments.repository);
  CHECK(found.access.secret_files.at("AWS_ACCESS_KEY_ID") == "/id");
  arguments.secrets = {"value"};
  CHECK(std::get<ControlReply>(find_repository(options, arguments, "db")).notices.at(0) ==
        notice::ctl_repository_secret_invalid);
}

}  // namespace backup_output_test
