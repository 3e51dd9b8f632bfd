// Tests the log entries and the planner of snapshots, reverts and clones (V14).
#include "clusterd/engine/data/backup/snapshot_jobs.h"

#include "clusterd/engine/admin/commands/authorize.h"
#include "clusterd/engine/data/backup/job_request.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/snapshots/snapshots.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/snapshots.h"
#include "tests/support/tasks.h"
#include "tests/support/volume_records.h"

namespace snapshot_jobs_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

constexpr SnapshotAction kCreate = SnapshotAction::create;
constexpr SnapshotAction kRevert = SnapshotAction::revert;
constexpr SnapshotAction kDelete = SnapshotAction::remove;

// web runs on n1 with the volume a as vda, and /san/b as vdb. The cluster has no repository.
struct Snapshots : LoggedCluster {
  const SnapshotDisks disks{{"vda", {"/srv/a", gib(1)}}, {"vdb", {"/san/b", gib(2)}}};

  Snapshots() {
    add_storage(*this);
    create_test_volume(*this, "a");
    for (const auto& [target, disk] : disks) devices()["disk/" + target] = {disk.source};
  }

  Devices& devices() { return declaration("web").domain.devices; }
  VmState& guest() { return vm_state("web"); }
  void stop() {
    command("web", DesiredState::stopped);
    release_holder(state(), web, host("n1"));
  }
  std::optional<Notice> request(SnapshotAction action, const std::string& name = "s") {
    return deliver(SnapshotCommandEntry{{action, "web", name}, ++commands}).rejection;
  }
  std::vector<StartBackupJob> planned() { return plan_backups(state(), now()).intents; }
  // Requests a job, lets it begin, and returns its id.
  OpId begin(SnapshotAction action, const std::string& name = "s") {
    REQUIRE(request(action, name) == std::nullopt);
    const std::vector<StartBackupJob> intents = planned();
    REQUIRE(intents.size() == 1);
    must(intents.front());
    return intents.front().queued.value_or(OpId{state().position.epoch, state().position.index});
  }
  BackupJob& job(const OpId& id) { return state().backups.jobs.at(id); }
  void end(const OpId& id, std::optional<BackupError> error = {}, bool untouched = false) {
    BackupResult result;
    result.error = error;
    result.untouched = untouched;
    if (!error) result.snapshot_disks = disks;
    must(EndBackupJob{id, result}, job(id).run->executor.node);
  }
  std::optional<Notice> report_absence() {
    const VmOperation operation = guest().operation.value();
    return deliver(VmOperationResult{operation.id, web, Outcome::done, DomainState::absent, {}},
                   operation.executor.node)
        .rejection;
  }
  void take(const std::string& name = "s") { end(begin(kCreate, name)); }
  std::optional<SnapshotStatus> status(const std::string& name = "s") {
    for (const SnapshotReport& report : report_snapshots(state(), web).snapshots) {
      if (report.snapshot.name == name) return report.state;
    }
    return std::nullopt;
  }
  TaskOutcome outcome(const OpId& id) { return find_task(state(), {id})->result.value().outcome; }
  VolumeOrder clone_of(const std::string& target) {
    VolumeOrder order = creation_of("copy");
    order.content.clone = ClonedDisk{"web", "s", target, find_snapshot(state(), web, "s")->id};
    return order;
  }

  std::uint64_t commands = 100;
};

}  // namespace

TEST_CASE_METHOD(Snapshots, "snapshots: the node of a running VM takes one without an operation") {
  const OpId id = begin(kCreate);
  CHECK(job(id).run->executor == host("n1"));
  CHECK_FALSE(guest().operation);
  const RunBackupJob sent = job_request(state(), id);
  CHECK(sent.active);
  CHECK(sent.snapshot.value().tag() == find_snapshot(state(), web, "s")->tag());
  CHECK(status() == SnapshotStatus::creating);
  CHECK(request(kRevert) == notice::snapshot_not_ready);
  CHECK(request(kDelete) == notice::snapshot_not_ready);
  end(id);
  CHECK(outcome(id) == TaskOutcome::succeeded);
  CHECK(status() == SnapshotStatus::ready);
  CHECK(find_snapshot(state(), web, "s")->disks == disks);
  CHECK(request(kCreate) == notice::snapshot_exists);
  end(begin(kDelete));
  CHECK(state().backups.snapshots.empty());
}

TEST_CASE_METHOD(Snapshots, "snapshots: a command that cannot work leaves no record and no job") {
  SECTION("an invalid name") {
    CHECK(request(kCreate, "a b") == notice::snapshot_name_invalid);
  }
  SECTION("an unknown snapshot") {
    CHECK(request(GENERATE(kRevert, kDelete)) == notice::snapshot_unknown);
  }
  SECTION("no disk") {
    devices().clear();
    CHECK(request(kCreate) == notice::snapshot_no_disks);
  }
  SECTION("a shareable disk") {
    devices()["disk/vdb"].shareable = true;
    CHECK(request(kCreate) == notice::snapshot_of_shared_disk);
  }
  SECTION("a block device") {
    devices()["disk/vdb"].needs = {Need{NeedKind::writable_device, "/san/b"}};
    CHECK(request(kCreate) == notice::snapshot_of_device);
  }
  SECTION("an unmanaged VM") {
    command("web", DesiredState::unmanaged);
    CHECK(request(kCreate) == notice::snapshot_vm_unmanaged);
  }
  CHECK(state().backups.snapshots.empty());
  CHECK(state().backups.jobs.empty());
}

TEST_CASE_METHOD(Snapshots, "snapshots: a VM has a limited number, which end with the VM") {
  for (std::size_t i = 0; i < kSnapshotsPerVm; ++i) take(std::to_string(i));
  CHECK(request(kCreate) == notice::snapshot_limit_reached);
  stop();
  delete_vm("web");
  CHECK(state().backups.snapshots.empty());
}

TEST_CASE_METHOD(Snapshots, "snapshots: a failed job leaves an unusable one, unless untouched") {
  const bool creates = GENERATE(true, false);
  const bool untouched = GENERATE(true, false);
  if (!creates) take();
  const OpId id = begin(creates ? kCreate : kDelete);
  end(id, BackupError::disk_failed, untouched);
  CHECK(outcome(id) == TaskOutcome::failed);
  if (untouched) {
    CHECK(status() == (creates ? std::nullopt : std::optional(SnapshotStatus::ready)));
    return;
  }
  CHECK(status() == SnapshotStatus::unusable);
  CHECK(request(kRevert) == notice::snapshot_not_ready);
  end(begin(kDelete));
  CHECK_FALSE(status());
}

TEST_CASE_METHOD(Snapshots, "snapshots: the job of a running VM yields to its stop") {
  const OpId id = begin(kCreate);
  command("web", DesiredState::stopped);
  must(StopVm{web, guest().generation, host("n1")});
  CHECK(job(id).run->cancelled == BackupError::preempted);
}

TEST_CASE_METHOD(Snapshots, "snapshots: a stopped VM does not start until its job has ended") {
  stop();
  const OpId id = begin(kCreate);
  const NodeBoot executor = job(id).run->executor;
  CHECK(guest().holders.contains(executor));
  command("web", DesiredState::running);
  CHECK(deliver(StartVm{web, guest().generation, host("n3")}).rejection);
  CHECK(report_absence() == notice::restore_in_progress);
  end(id);
  CHECK(report_absence() == std::nullopt);
  CHECK(find_task(state(), {id})->ended);
  must(StartVm{web, guest().generation, host("n3")});
}

TEST_CASE_METHOD(Snapshots, "snapshots: only the death of its node ends the job of a stopped VM") {
  stop();
  const OpId id = begin(kCreate);
  REQUIRE(job(id).run->executor == host("n1"));
  leaves_ring(n1);
  CHECK(status() == SnapshotStatus::creating);
  must(forced(NodeCommandKind::confirm_dead, "n1"));
  CHECK(status() == SnapshotStatus::unusable);
  CHECK(guest().holders.empty());
  CHECK(state().partial_disks.empty());
}

TEST_CASE_METHOD(Snapshots, "snapshots: a job does not get ahead of a failover") {
  REQUIRE(request(kCreate) == std::nullopt);
  dies("n1");
  CHECK(planned().empty());
  wait(std::chrono::minutes(2));
  CHECK(planned().size() == 1);
}

TEST_CASE_METHOD(Snapshots, "snapshots: a revert writes only their disks, and keeps all of them") {
  take("s");
  take("later");
  devices()["disk/vdc"] = {"/san/c"};
  CHECK(report_snapshots(state(), web).snapshots.at(0).later == std::vector<std::string>{"vdc"});
  CHECK(report_snapshots(state(), web).snapshots.at(0).reverted ==
        std::vector<std::string>{"vda", "vdb"});
  const OpId id = begin(kRevert);
  CHECK(state().partial_disks == std::set<std::string>{"/san/b", "/srv/a"});
  CHECK(request(kRevert, "later") == notice::restore_in_progress);
  CHECK(request(kDelete) == notice::snapshot_is_needed);
  end(id);
  REQUIRE(report_absence() == std::nullopt);
  CHECK(state().partial_disks.empty());
  CHECK(newest_task(state()).kind == TaskKind::revert);
  CHECK(newest_task(state()).result.value().outcome == TaskOutcome::succeeded);
  CHECK(status("s") == SnapshotStatus::ready);
  CHECK(status("later") == SnapshotStatus::ready);
}

TEST_CASE_METHOD(Snapshots, "snapshots: a failed revert keeps the VM down until it is repeated") {
  take();
  end(begin(kRevert), BackupError::disk_failed);
  REQUIRE(report_absence() == std::nullopt);
  CHECK(deliver(StartVm{web, guest().generation, host("n1")}).rejection ==
        notice::disk_partly_restored);
  CHECK(request(kDelete) == notice::snapshot_is_needed);
  end(begin(kRevert));
  REQUIRE(report_absence() == std::nullopt);
  must(StartVm{web, guest().generation, host("n1")});
}

TEST_CASE_METHOD(Snapshots, "snapshots: a failed restore spoils them only if it has written") {
  take();
  const bool follows_revert = GENERATE(true, false);
  if (follows_revert) {
    end(begin(kRevert), BackupError::disk_failed);
    REQUIRE(report_absence() == std::nullopt);
  } else {
    stop();
    state().partial_disks = {"/srv/a"};
  }
  VmRestore& restore = guest().disks.restore.emplace();
  restore.order = {"vault", web, "0123456789abcdef", {{"vda", {"/srv/a", true}}}};
  if (!follows_revert) restore.marked = {"/srv/a"};
  CHECK(status() == SnapshotStatus::unusable);
  restore.failure = notice::snapshot_job_interrupted();
  CHECK(status() == (follows_revert ? SnapshotStatus::ready : SnapshotStatus::unusable));
}

TEST_CASE_METHOD(Snapshots, "snapshots: a held VM is not reverted") {
  take();
  stop();
  place_hold(state(), web, guest(), host("n1").node, HoldCause::left_plan);
  CHECK(request(kRevert) == notice::vm_held);
}

TEST_CASE_METHOD(Snapshots, "snapshots: one is unusable without its disks") {
  take();
  SECTION("a disk is detached") {
    devices().erase("disk/vdb");
  }
  SECTION("the disks are replaced") {
    ++guest().disks.lineage;
  }
  CHECK(status() == SnapshotStatus::unusable);
  CHECK(request(kRevert) == notice::snapshot_not_ready);
  CHECK(deliver(VolumeCommandEntry{clone_of("vda"), 1}).rejection == notice::snapshot_not_ready);
}

TEST_CASE_METHOD(Snapshots, "snapshots: a clone needs a volume of exactly that snapshot") {
  take();
  CHECK(deliver(VolumeCommandEntry{clone_of("vdb"), 1}).rejection == notice::snapshot_lacks_volume);
  const VolumeOrder earlier = clone_of("vda");
  end(begin(kDelete));
  take();
  CHECK(deliver(VolumeCommandEntry{earlier, 1}).rejection == notice::snapshot_unknown);
}

TEST_CASE_METHOD(Snapshots, "snapshots: a clone keeps its snapshot, and fails if that is lost") {
  take();
  const OpId id = open_volume_job(*this, clone_of("vda"));
  const OpId attempt = start_volume_job(*this, id, "n2");
  CHECK(request(kDelete) == notice::snapshot_is_cloned);
  const bool is_lost = GENERATE(true, false);
  stop();
  if (is_lost) delete_vm("web");
  CHECK(state().volumes.jobs.at(id).cancelled == is_lost);
  must(VolumeJobEnded{attempt, VolumeOutcome::created, gib(1)});
  CHECK(outcome(id) == (is_lost ? TaskOutcome::failed : TaskOutcome::succeeded));
}

TEST_CASE_METHOD(Snapshots, "snapshots: a limited operator needs the label until the entry") {
  using Labels = std::map<std::string, std::string>;
  const Principal user{"alice", {RoleBinding{Role::operator_, {{"team", {"shop"}}}}}};
  const SnapshotCommand wanted{GENERATE(kCreate, kRevert, kDelete), "web", "s"};
  declaration("web").policy.labels = Labels{{"team", "bank"}};
  CHECK(authorize(state(), user, wanted) == notice::access_denied);
  declaration("web").policy.labels = Labels{{"team", "shop"}};
  CHECK(authorize(state(), user, wanted) == std::nullopt);
  const SnapshotCommandEntry entry{wanted, 1, "alice", state().config.version};
  if (GENERATE(false, true)) {
    state().shut_down = ClusterTime{};
    CHECK(deliver(entry).rejection == notice::access_denied);
    return;
  }
  state().config.version = state().config.version.next();
  CHECK(deliver(entry).rejection == notice::access_configuration_changed);
}

}  // namespace snapshot_jobs_test
