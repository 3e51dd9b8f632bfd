// How a node runs backup jobs: the freeze intent (D3), the seal (D2), and making way (D7).

#include "clusterd/engine/data/backup/backup_executor.h"
#include "clusterd/engine/data/backup/job_request.h"
#include "tests/support/backup_bench.h"
#include "tests/support/catch.h"

namespace backup_execution_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct Bench : BackupBench {
  BackupExecutor executor;

  Bench() {
    step();
    only<CleanUpBackups>();
    executor.on(*this, BackupsCleanedUp{});
  }
  void step(Duration elapsed = 0s) {
    next_step(elapsed);
    forget_proposals();
    executor.reconcile(*this, false);
  }
  OpId run_job() {
    const OpId job = begin_job();
    step();
    REQUIRE(only<RunBackupJob>().job == job);
    return job;
  }
  bool may_be_frozen() { return backups().freezes.contains(web); }
};

}  // namespace

TEST_CASE("A node without jobs emits nothing and requests no step") {
  Bench bench;
  bench.step();
  CHECK(bench.effects().empty());
  CHECK(bench.deadline() == bench.now() + 1h);
}

TEST_CASE(
    "A backup begins only when its freeze intent is durable, and does not delay other intents") {
  Bench bench;
  const LogIndex floor = bench.state().durable_floor;
  bench.begin_job();
  CHECK(bench.may_be_frozen());
  CHECK(bench.state().durable_floor == floor);
  bench.all_durable = false;
  bench.step();
  CHECK(bench.effects().empty());
  bench.all_durable = true;
  bench.step();
  CHECK(bench.only<RunBackupJob>().quiesce == Quiesce::attempt);
}

TEST_CASE("A freeze intent outlives its job until the agent confirms the thaw") {
  Bench bench;
  const OpId job = bench.run_job();
  bench.executor.on(bench, BackupJobEnded{job, {}});
  bench.step();
  bench.only<ThawGuest>();
  bench.cluster.must(bench.only<EndBackupJob>(), n1);
  bench.executor.on(bench, GuestThawed{bench.web, false, "timeout"});
  bench.step(1h);
  bench.only<ThawGuest>();
  CHECK(bench.none<ReportThawed>());

  // The next backup must not replace the intent, because its evidence concerns only its own freeze.
  bench.run_job();
  CHECK(bench.only<RunBackupJob>().quiesce == Quiesce::never);
  CHECK(bench.backups().freezes.at(bench.web).job == job);

  bench.executor.on(bench, GuestThawed{bench.web, true});
  bench.step();
  bench.cluster.must(bench.only<ReportThawed>(), n1);
  CHECK_FALSE(bench.may_be_frozen());
}

TEST_CASE("A backup that finds an unrecorded disk is repeated for a limited time") {
  Bench bench;
  const OpId job = bench.run_job();
  const BackupJobEnded refused{job, {BackupError::disk_unrecorded}};
  bench.step();
  bench.executor.on(bench, refused);
  CHECK(bench.only<RunBackupJob>().quiesce == Quiesce::attempt);
  bench.step(kStuckJobTimeout);
  CHECK(bench.none<EndBackupJob>());
  CHECK(bench.none<ThawGuest>());

  bench.executor.on(bench, refused);
  CHECK(bench.none<RunBackupJob>());
  bench.step();
  CHECK(bench.only<EndBackupJob>().result.error == BackupError::disk_unrecorded);
  CHECK(bench.only<ReportThawed>().job == job);
}

TEST_CASE("A new daemon thaws the guest of its predecessor, even without quorum") {
  Bench bench;
  bench.run_job();
  bench.cluster.in_ring_without_daemon(n1);
  CHECK(bench.state().tasks.ended.back().job.value().result.error == BackupError::interrupted);
  bench.executor = {};
  bench.is_synced = bench.membership.quorum.quorate = false;
  bench.step();
  CHECK(bench.only<ThawGuest>().vm == bench.web);
}

TEST_CASE("A lost node gives up its slots at once, and the freeze intent ends with its death") {
  Bench bench;
  bench.vault().parallel_jobs = 1;
  bench.run_job();
  const VmId other = bench.add_vm("other", "n2");
  bench.cluster.leaves_ring(n1);
  CHECK(bench.planned().at(0).task.vm == other);
  CHECK(bench.may_be_frozen());
  bench.cluster.must(bench.cluster.forced(NodeCommandKind::confirm_dead, "n1"));
  CHECK_FALSE(bench.may_be_frozen());
}

TEST_CASE("A stop ends the capture first, but waits only for a limited time") {
  Bench bench;
  const OpId job = bench.run_job();
  bench.stop_web();
  bench.step();
  CHECK(bench.only<CancelBackupJob>().job == job);
  CHECK(bench.executor.delays(bench, bench.web, VmOpKind::stop));
  SECTION("The capture ends, and the backup does not count as a failure") {
    bench.executor.on(bench, BackupJobEnded{job, {BackupError::cancelled}});
    bench.step();
  }
  SECTION("The mover hangs, and finally loses its slot") {
    bench.step(kCaptureReleaseTimeout);
    CHECK_FALSE(bench.executor.delays(bench, bench.web, VmOpKind::stop));
    bench.step(kStuckJobTimeout);
  }
  CHECK_FALSE(bench.executor.delays(bench, bench.web, VmOpKind::stop));
  bench.cluster.must(bench.only<EndBackupJob>(), n1);
  CHECK(bench.state().tasks.ended.back().job.value().result.error == BackupError::preempted);
  CHECK(bench.backups().vms.at(bench.web).backup.failures == 0);
}

TEST_CASE("The point of a stopped VM is sealed only if the VM has stayed stopped") {
  Bench bench;
  bench.policy().every = 0h;
  const VmId db = bench.add_vm("db", "");
  const OpId job = bench.run_job();
  CHECK_FALSE(bench.only<RunBackupJob>().active);
  bench.executor.on(bench, DisksRead{job});
  bench.step();
  const ReportBackupJob report = bench.only<ReportBackupJob>();
  CHECK(bench.none<SealPoint>());
  const bool started = GENERATE(false, true);
  const bool by_virsh = GENERATE(false, true);
  const Generation generation = bench.state().vms.at(db).generation;
  if (started && by_virsh) {
    bench.cluster.must(ReportVm{db, generation, DomainState::running}, n2);
  } else if (started) {
    bench.cluster.command("db", DesiredState::running);
    bench.cluster.must(StartVm{db, generation, bench.cluster.host("n2")});
  }
  bench.cluster.must(report, n1);
  bench.all_applied = false;
  bench.step();
  CHECK(bench.none<SealPoint>());
  CHECK(bench.none<CancelBackupJob>() == !started);
  bench.all_applied = true;
  bench.step();
  CHECK(bench.none<SealPoint>() == started);
}

TEST_CASE("A job is cancelled when its node loses quorum, or when it exceeds its time limit") {
  Bench bench;
  const OpId job = bench.run_job();
  const bool isolated = GENERATE(false, true);
  bench.membership.quorum.quorate = !isolated;
  bench.step(isolated ? 0s : bench.vault().job_timeout);
  bench.only<CancelBackupJob>();
  bench.executor.on(bench, BackupJobEnded{job, {BackupError::cancelled}});
  bench.step();
  CHECK(bench.only<EndBackupJob>().result.error ==
        (isolated ? BackupError::interrupted : BackupError::timed_out));
}

TEST_CASE("A daemon that stops ends its backup and thaws the guest first") {
  Bench bench;
  const OpId job = bench.run_job();
  bench.is_stopping = true;
  bench.step();
  bench.only<CancelBackupJob>();
  CHECK(bench.executor.is_releasing());
  bench.executor.on(bench, BackupJobEnded{job, {BackupError::cancelled}});
  bench.step();
  CHECK(bench.executor.is_releasing());
  bench.executor.on(bench, GuestThawed{bench.web, true});
  CHECK_FALSE(bench.executor.is_releasing());
}

TEST_CASE("A restore test makes way for a VM that needs its memory") {
  Bench bench;
  bench.policy().every = 0h;
  bench.request({BackupJobKind::test, bench.web, "vault"});
  bench.run_job();
  const bool large = GENERATE(false, true);
  const VmId db = bench.cluster.vm("db", {.memory = gib(large ? 58 : 4)}).vm_id("db");
  bench.cluster.must(StartVm{db, bench.state().vms.at(db).generation, bench.self_boot()});
  bench.step();
  CHECK(bench.none<CancelBackupJob>() == !large);
  CHECK_FALSE(bench.executor.delays(bench, db, VmOpKind::start));
}

TEST_CASE("Progress is logged at a limited rate, and only when it has changed") {
  Bench bench;
  const OpId job = bench.run_job();
  int reports = 0;
  for (std::uint64_t tick = 1; tick <= 200; ++tick) {
    bench.executor.on(bench, BackupJobProgressed{job, {std::min<std::uint64_t>(tick, 100), 100}});
    bench.step(100ms);
    for (const ReportBackupJob& report : bench.all<ReportBackupJob>()) {
      bench.cluster.must(report, n1);
      ++reports;
    }
  }
  CHECK(reports == 6);
  CHECK(bench.backups().jobs.at(job).run->progress.done == 100);
}

TEST_CASE("Only the whole host name of a dead node marks a lock as stale") {
  BackupBench bench;
  NodeState& dead = bench.cluster.state().nodes.at(n2);
  dead.dead[dead.boot] = {};
  using Names = std::set<std::string>;
  const auto stale = [&] {
    return access_to(bench.state(), "vault", BackupJobKind::prune).dead_nodes;
  };
  CHECK(stale() == Names{"n2"});
  dead.facts.host_name = "n2.example.com";
  CHECK(stale() == Names{"n2.example.com"});
  bench.cluster.state().nodes.at(n1).facts.host_name = "n2.example.com";
  CHECK(stale().empty());
}

}  // namespace backup_execution_test
