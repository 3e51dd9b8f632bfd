#include "clusterd/engine/data/restore/apply_restore.h"
#include "clusterd/engine/admin/commands/request_outcome.h"

#include "clusterd/engine/admin/tasks/task_table.h"
#include "clusterd/engine/data/backup/apply_backups.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/restore/restore_job.h"
#include "clusterd/engine/data/restore/restore_status.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/notices/vm.h"
#include "tests/support/logged_cluster.h"
#include "tests/support/tasks.h"

namespace apply_restore_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// web runs on n1 with the disks /san/a and /san/b.
struct RestoreCluster : LoggedCluster {
  RestoreOrder order{"vault", web, "p1", {{"vda", {"/san/a", true}}, {"vdb", {"/san/b", true}}}};

  RestoreCluster() {
    Repository& vault = state().config.repositories["vault"];
    vault.location = "/srv/vault";
    vault.secrets["password"] = "/etc/vault";
    declare("web", web, {{"disk/vda", {"/san/a"}}, {"disk/vdb", {"/san/b"}}});
    begin_run(state(), web, vm_state("web"));
  }

  void declare(const std::string& name, VmId id, const Devices& devices) {
    ChangeConfiguration body = change();
    DomainFacts& domain = body.upsert.vms[name].domain;
    domain = {.uuid = id, .size = {gib(1), 1}, .devices = devices};
    std::string text = name;
    for (const auto& [key, device] : devices) {
      domain.signatures[key] = {.source = device.writes, .written = !device.writes.empty()};
      text += key + device.writes;
    }
    domain.xml = digest_of(text);
    body.upsert.domain_xml[domain.xml] = text;
    must(body);
    vm_state(name).awaiting.clear();
  }
  VmState& guest() { return state().vms.at(web); }
  void guest_ends() { release_holder(state(), web, host("n1")); }
  std::optional<Notice> request(RestoreRequest body) {
    return deliver(RestoreCommandEntry{std::move(body)}).rejection;
  }
  std::optional<Notice> begin_on(const std::string& node) {
    const BackupTask task{BackupJobKind::restore, web, "vault", {}, order.point};
    return deliver(StartBackupJob{std::nullopt, task, host(node), guest().generation}).rejection;
  }
  void begin(const std::string& node = "n1") {
    REQUIRE_FALSE(request({"web", order}));
    REQUIRE_FALSE(begin_on(node));
  }
  void end_job(BackupResult result = {}) {
    must(EndBackupJob{guest().operation->id, std::move(result)}, guest().operation->executor.node);
  }
  std::optional<Notice> report(DomainState found = DomainState::absent) {
    const VmOperation operation = guest().operation.value();
    return deliver(VmOperationResult{operation.id, web, Outcome::done, found, {}},
                   operation.executor.node)
        .rejection;
  }
  std::optional<Notice> start(const std::string& name = "web", const std::string& node = "n2") {
    return deliver(StartVm{vm_id(name), vm_state(name).generation, host(node)}).rejection;
  }
  std::optional<ControlReply> outcome() {
    return result_reply(state(), newest_task(state()).id.entry);
  }
  bool is_forgotten() { return !guest().disks.restore && state().partial_disks.empty(); }

  void fail_partly() {
    begin();
    end_job({BackupError::other});
    REQUIRE_FALSE(report());
  }
  void boot_instantly() {
    order.instant = true;
    begin();
    end_job();
    REQUIRE_FALSE(report());
    REQUIRE(guest().operation.value().kind == VmOpKind::start);
  }
};

const VmId kOther{numbered_uuid(3, 99)};

}  // namespace

TEST_CASE_METHOD(RestoreCluster, "restore: the reply reports a guest that has survived the job") {
  begin();
  end_job({BackupError::interrupted});
  REQUIRE_FALSE(report(DomainState::running));
  const ControlReply reply = outcome().value();
  CHECK(reply.code == ReplyCode::rejected);
  CHECK(reply.notices.at(0) == notice::restore_guest_survived);
}

TEST_CASE_METHOD(RestoreCluster, "restore: the VM starts only after the last step (D6)") {
  guest_ends();
  REQUIRE_FALSE(request({"web", order}));
  CHECK(start() == notice::restore_waiting);
  REQUIRE_FALSE(begin_on("n3"));
  CHECK(guest().holders.contains(host("n3")));
  CHECK(state().durable_floor == state().position.index);
  CHECK(start() == notice::operation_in_progress);
  CHECK(deliver(ReportVm{web, guest().generation}, n3).rejection == notice::operation_in_progress);
  CHECK(report() == notice::restore_in_progress);
  end_job();
  CHECK_FALSE(outcome());
  REQUIRE_FALSE(report());
  CHECK(outcome().value().code == ReplyCode::done);
  CHECK(is_forgotten());
  CHECK_FALSE(start("web", "n3"));
}

TEST_CASE_METHOD(RestoreCluster,
                 "restore: damage stays recorded until the same disks are restored") {
  const auto restore = [&](BackupResult result) {
    begin();
    end_job(std::move(result));
    REQUIRE_FALSE(report());
    return state().backups.repositories.at("vault").damage.has_value();
  };
  CHECK(restore({.error = BackupError::repository_damaged, .untouched = true}));
  const RestoreOrder whole = order;
  order.disks.erase("vdb");
  CHECK(restore({}));
  order = whole;
  CHECK_FALSE(restore({}));
  must(BackupCommandEntry{.task = {BackupJobKind::check, {}, "vault"}, .damaged = true});
  CHECK(state().backups.jobs.empty());
  CHECK(restore({}));
}

TEST_CASE_METHOD(RestoreCluster, "restore: a disk gets the id of its new content") {
  order.disks.at("vdb").id = DiskId(7);
  begin();
  end_job();
  REQUIRE_FALSE(report());
  CHECK(find_disk(guest().disks.known, "/san/b")->id == DiskId(7));
}

TEST_CASE_METHOD(RestoreCluster, "restore: only the guest's own node writes its disks (D6)") {
  REQUIRE_FALSE(request({"web", order}));
  CHECK(request({"web", order}) == notice::restore_in_progress);
  CHECK(restore_executor(state(), web, now()) == host("n1"));
  CHECK(begin_on("n2") == notice::vm_may_run_elsewhere);
  leaves_ring(n1);
  CHECK_FALSE(restore_executor(state(), web, now()));
}

TEST_CASE_METHOD(RestoreCluster, "restore: a new VM waits for the reports of all nodes") {
  guest_ends();
  guest().awaiting.insert(n3);
  REQUIRE_FALSE(request({"web", order}));
  CHECK(begin_on("n2") == notice::awaiting_member_report);
}

TEST_CASE_METHOD(RestoreCluster, "restore: a lost writer is fenced before the next one (D6)") {
  guest_ends();
  begin("n3");
  const bool job_ended = GENERATE(false, true);
  if (job_ended) end_job();  // but the firmware files are not in the log yet
  leaves_ring(n3);
  CHECK(request({"web", order}) == notice::restore_in_progress);
  must(forced(NodeCommandKind::confirm_dead, "n3"));
  CHECK(outcome().value().notices.at(0) == notice::restore_failed_partly);
  CHECK(start() == notice::disk_partly_restored);
  begin("n2");
  CHECK(std::get<RestoreTask>(restore_dispatch(state(), web)).was_partial);
}

TEST_CASE_METHOD(RestoreCluster, "restore: the job learns of an exclusive resource of the VM") {
  const bool exclusive = GENERATE(false, true);
  begin();
  state().config.resources["vg"].exclusive = exclusive;
  guest().definition.resources = {"vg"};
  CHECK(std::get<RestoreTask>(restore_dispatch(state(), web)).has_exclusive_resource == exclusive);
}

TEST_CASE_METHOD(RestoreCluster, "restore: partial disks never boot, under any name (D6)") {
  fail_partly();
  CHECK(start() == notice::disk_partly_restored);
  delete_vm("web");
  CHECK_FALSE(state().vms.contains(web));
  const DeviceFacts disk = GENERATE(DeviceFacts{"/san/b"}, DeviceFacts{"/san/top", {"/san/a"}});
  declare("other", kOther, {{"disk/sda", disk}});
  CHECK(start("other") == notice::disk_partly_restored);
  REQUIRE_FALSE(request({"other"}));
  CHECK_FALSE(start("other"));
}

TEST_CASE_METHOD(RestoreCluster, "restore: `vm start` does not wait for partial disks") {
  fail_partly();
  LogIndex checked;
  const WaitOutcome outcome = evaluate_wait(state(), WaitForVm{web}, now(), checked);
  CHECK(std::get<ControlReply>(outcome).code == ReplyCode::rejected);
}

TEST_CASE_METHOD(RestoreCluster, "restore: a later attempt clears only what it has written") {
  fail_partly();
  order.disks.erase("vdb");
  begin();
  const bool succeeds = GENERATE(false, true);
  end_job(succeeds ? BackupResult{} : BackupResult{.error = BackupError::other, .untouched = true});
  REQUIRE_FALSE(report());
  CHECK(state().partial_disks.size() == (succeeds ? 1 : 2));
  CHECK(disk_blocker(state(), web, guest()) == notice::disk_partly_restored);
}

TEST_CASE_METHOD(RestoreCluster, "restore: a failure before the first write changes nothing") {
  begin();
  end_job({.error = BackupError::interrupted, .untouched = GENERATE(false, true)});
  REQUIRE_FALSE(report(DomainState::running));
  CHECK(is_forgotten());
  CHECK(active_on(guest()) == host("n1"));
}

TEST_CASE_METHOD(RestoreCluster, "restore: a guest that appears meanwhile proves nothing") {
  guest_ends();
  begin();
  end_job({BackupError::other});
  REQUIRE_FALSE(report(DomainState::running));
  CHECK(disk_blocker(state(), web, guest()) == notice::disk_partly_restored);
}

TEST_CASE_METHOD(RestoreCluster, "restore: only the confirmed disks are overwritten (D8)") {
  SECTION("a disk that another VM reads") {
    declare("other", kOther, {{"disk/sda", {"/san/own"}}});
    declaration("other").domain.devices["disk/sda"].reads = {"/san/a"};
    CHECK(request({"web", order}) == notice::restore_disk_of_other_vm("/san/a", "other"));
  }
  SECTION("a path that is not the VM's") {
    order.disks["vda"].source = "/etc/shadow";
    CHECK(request({"web", order}) == notice::restore_disk_changed);
  }
  SECTION("a declaration that changes after the intent") {
    begin();
    declare("web", web, {{"disk/vda", {"/san/c"}}, {"disk/vdb", {"/san/b"}}});
    CHECK(std::get<Notice>(restore_dispatch(state(), web)) == notice::restore_disk_changed);
  }
  SECTION("a running guest without a confirmation") {
    order.disks["vda"].overwrite = false;
    CHECK(request({"web", order}) == notice::restore_needs_overwrite);
  }
  SECTION("a guest that may run outside the cluster") {
    guest_ends();
    guest().hold = Hold{HoldCause::migrated, n1, now()};
    CHECK(request({"web", order}) == notice::vm_held);
  }
}

TEST_CASE_METHOD(RestoreCluster, "restore: the original's identity stays held until a release") {
  guest_ends();
  REQUIRE_FALSE(request({"web", order, true}));
  REQUIRE_FALSE(begin_on("n2"));
  end_job();
  REQUIRE_FALSE(report());
  CHECK(start() == notice::vm_should_not_run);
  must(VmCommandEntry{web, VmCommandKind::release});
  CHECK_FALSE(start());
}

TEST_CASE_METHOD(RestoreCluster, "restore: firmware is taken only from a successful job (R32)") {
  guest_ends();
  begin("n3");
  const ReportFirmware files{web, {{FirmwareKind::uefi, {"/nvram"}}}};
  CHECK(deliver(files, n3).rejection);
  const bool succeeds = GENERATE(false, true);
  end_job(succeeds ? BackupResult{} : BackupResult{BackupError::other});
  CHECK(deliver(files, n3).rejection.has_value() != succeeds);
}

TEST_CASE_METHOD(RestoreCluster, "restore: a guest on overlays starts once, and stays there") {
  boot_instantly();
  CHECK_FALSE(disk_blocker(state(), web, guest()));
  REQUIRE_FALSE(report(DomainState::running));
  CHECK(deliver(MigrateVm{web, guest().generation, host("n1"), host("n2")}).rejection ==
        notice::restore_runs_from_repository);
  const RunningDevice overlay{{.source = "/san/a" + std::string(kOverlaySuffix), .written = true}};
  CHECK(changes_between({}, {{"disk/vda", overlay}}).empty());
  REQUIRE_FALSE(begin_on("n1"));
  CHECK(std::get<RestoreTask>(restore_dispatch(state(), web)).resume);

  dies("n1");
  CHECK(start() == notice::restore_runs_from_repository);
  CHECK_FALSE(withdraw_restore(state(), web));
  CHECK(request({"web", order}) == notice::restore_would_lose_writes);
  REQUIRE_FALSE(begin_on("n2"));
  end_job();
  REQUIRE_FALSE(report());
  CHECK_FALSE(start());
}

TEST_CASE_METHOD(RestoreCluster, "restore: a failed start on overlays is not repeated") {
  boot_instantly();
  REQUIRE_FALSE(report());
  CHECK(start("web", "n1") == notice::restore_runs_from_repository);
}

TEST_CASE_METHOD(RestoreCluster, "restore: overlays do not cover a disk that is skipped") {
  fail_partly();
  order.disks.erase("vdb");
  order.instant = true;
  begin();
  end_job();
  REQUIRE_FALSE(report());
  CHECK_FALSE(guest().operation);
  CHECK(guest().holders.empty());
}

TEST_CASE_METHOD(RestoreCluster, "restore: deleting the VM withdraws a waiting restore") {
  guest_ends();
  REQUIRE_FALSE(request({"web", order}));
  delete_vm("web");
  CHECK_FALSE(state().vms.contains(web));
  CHECK(newest_task(state()).result.value().outcome == TaskOutcome::failed);
}

TEST_CASE_METHOD(RestoreCluster, "restore: the next start has the devices that the job reports") {
  declare("web", web,
          {{"disk/vda", {"/san/a"}}, {"disk/vdb", {"/san/b"}}, {"disk/fda", {"/lost"}}});
  begin();
  BackupResult result;
  result.devices["disk/fda"] = RunningDevice{.xml = "<disk/>"};
  result.devices["disk/vdb"] = RunningDevice{{.source = "/san/other", .written = true}, {}, "<x/>"};
  result.devices["disk/vdz"] = RunningDevice{.xml = "<disk/>"};
  end_job(result);
  CHECK(guest().definition.changes == DeviceChanges{{"disk/fda", result.devices["disk/fda"]}});
  CHECK(newest_task(state()).job.value().result.devices.empty());
}

TEST_CASE_METHOD(RestoreCluster, "restore: the reply names a device that is larger than its disk") {
  begin();
  BackupResult result;
  result.larger_disks = {{"vdb", 4096}, {"vdz", 512}};
  end_job(result);
  REQUIRE_FALSE(report());
  const std::vector<Notice> notices = newest_task(state()).result.value().notices;
  REQUIRE(notices.size() == 2);
  CHECK(notices[1] == notice::restore_disk_larger("vdb", Bytes{4096}));
}

TEST_CASE_METHOD(RestoreCluster, "restore: the point of a failed restore cannot be deleted (D8)") {
  const std::string point = order.point = "00000000000000aa";
  const bool in_place = GENERATE(true, false);
  if (!in_place) order.origin = kOther;
  fail_partly();
  const auto is_kept = [&](const std::string& selector) {
    const BackupTask task{BackupJobKind::delete_point, order.origin, "vault", {}, selector};
    return task_blocker(state(), task) == notice::backup_vm_restoring;
  };
  CHECK(is_kept(point));
  // Only the repository knows which point has a name.
  CHECK(is_kept("monday"));
  CHECK(is_kept("before-the-patch"));
  CHECK(is_kept("00000000000000bb") == in_place);
  declare("web", web, {{"disk/vda", {"/san/new"}}});
  CHECK_FALSE(is_kept(point));
}

TEST_CASE_METHOD(RestoreCluster, "restore: its repository can be moved but not deleted meanwhile") {
  REQUIRE_FALSE(request({"web", order}));
  Configuration next = state().config;
  next.repositories.at("vault").location = "/srv/moved";
  CHECK(check_repositories_in_use(state(), next).empty());
  next.repositories.clear();
  CHECK(check_repositories_in_use(state(), next).at(0).notice == notice::backup_vm_restoring);
}

TEST_CASE_METHOD(RestoreCluster, "restore: an order that cannot be carried out is rejected") {
  SECTION("The repository is unknown") {
    order.repository = "cellar";
    CHECK(request({"web", order}) == notice::restore_repository_unknown);
  }
  SECTION("An instant restore would start a VM that must be held") {
    order.instant = true;
    CHECK(request({"web", order, true}) == notice::restore_instant_while_held);
  }
  CHECK(is_forgotten());
}

TEST_CASE_METHOD(RestoreCluster, "restore: a guest that appears before the last step fails it") {
  begin();
  end_job();
  const OpId operation = guest().operation.value().id;
  must(VmOperationResult{operation, web, Outcome::unknown, DomainState::unknown, {}}, n1);
  CHECK(request({"web", order}) == notice::restore_in_progress);
  REQUIRE_FALSE(report(DomainState::running));
  CHECK(guest().disks.restore.value().failure == notice::restore_guest_appeared);
  CHECK(state().partial_disks.size() == 2);
}

TEST_CASE_METHOD(RestoreCluster, "restore: cancelling one that waits changes nothing") {
  REQUIRE_FALSE(request({"web", order}));
  must(CancelTaskEntry{newest_task(state()).id});
  CHECK(newest_task(state()).result.value().outcome == TaskOutcome::cancelled);
  CHECK(is_forgotten());
  CHECK(state().tasks.open.empty());
}

TEST_CASE_METHOD(RestoreCluster, "restore: it cannot be cancelled once the disks are written") {
  begin();
  end_job();
  const TaskId id = newest_task(state()).id;
  CHECK(deliver(CancelTaskEntry{id}).rejection == notice::task_is_finishing);
  wait(kBlockedTaskLimit);
  must(ExpireTask{id});
  CHECK(newest_task(state()).overdue);
  std::vector<Notice> alarms;
  report_task_alarms(report_tasks(state(), {}, now(), 0), alarms);
  REQUIRE(alarms.size() == 1);
  CHECK(alarms[0] == notice::alarm_task_overdue);
  CHECK(deliver(ExpireTask{id}).rejection == notice::task_entry_stale);
  REQUIRE_FALSE(report());
  CHECK(outcome().value().code == ReplyCode::done);
}

TEST_CASE_METHOD(RestoreCluster, "restore: ending its task never discards the guest's writes") {
  boot_instantly();
  REQUIRE_FALSE(report(DomainState::running));
  const TaskId id = newest_task(state()).id;
  CHECK(deliver(CancelTaskEntry{id}).rejection == notice::task_holds_writes);
  if (GENERATE(false, true)) {
    wait(kLongTaskLimit);
    must(ExpireTask{id});
  } else {
    REQUIRE_FALSE(begin_on("n1"));
    must(CancelTaskEntry{id});
    end_job({BackupError::cancelled});
    REQUIRE_FALSE(report(DomainState::running));
  }
  CHECK(outcome().value().code == ReplyCode::rejected);
  CHECK(guest().disks.restore.value().overlay_node == n1);
  REQUIRE_FALSE(begin_on("n1"));
  CHECK(newest_task(state()).kind == TaskKind::merge);
  end_job();
  REQUIRE_FALSE(report(DomainState::running));
  CHECK(outcome().value().code == ReplyCode::done);
  CHECK(is_forgotten());
}

}  // namespace apply_restore_test
