// Negative controls: each checker for backups detects the violation that it exists for.
#include <chrono>
#include <string>

#include "tests/sim/backup_workload.h"
#include "tests/sim/checkers.h"
#include "tests/sim/devices.h"
#include "tests/support/catch.h"

namespace backup_rules_test {

using namespace clusterd;
using namespace clusterd::sim;
using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;

namespace {

constexpr const char* kDisk = "/san/vm1";

struct Bench {
  SimEnv env{1};
  SimBackupWorld& backups = env.world.backups;
  ClusterState state;
  DaemonView view{true, hours(1), LocalView{}, &state, true, SimTime(0)};
  Checkers checkers{env, [this](NodeId) { return view; }, [](NodeId, NodeId) { return hours(1); }};

  Bench() {
    view.local.quorate = view.local.active = view.local.hypervisor_up = true;
    env.world.observe(checkers);
    checkers.set_rules({.jobs_per_node = 1});
    for (std::uint32_t n = 1; n <= 3; ++n) {
      env.world.power_on(env.world.add(NodeId(n), {}), BootId{env.uuid()});
    }
  }
  SimHost& host(std::uint32_t n) { return env.world.host(NodeId(n)); }
  SimDomain& boot(std::uint32_t n) {
    SimDomain guest{.started_by = OpId{Epoch(1), LogIndex(1)}, .agent = true};
    guest.devices["disk/vda"] = simulated_device("disk/vda", kDisk);
    env.world.domain_active(host(n), vm_id(1), guest);
    return host(n).domains.at(vm_id(1));
  }
  // Runs a job for vm1 in a repository with two slots.
  SimJob& run(std::uint32_t n, BackupJobKind kind, Quiesce quiesce = Quiesce::never) {
    RunBackupJob request;
    request.job = OpId{Epoch(1), LogIndex(++backups.last_job)};
    request.kind = kind;
    request.repository.name = "vault";
    request.vm.id = vm_id(1);
    request.point = std::to_string(backups.last_job);
    request.quiesce = quiesce;
    if (kind == BackupJobKind::restore) request.restore.emplace();
    checkers.on_backup_job(host(n), request);
    return backups.jobs[backups.last_job] = {.host = NodeId(n),
                                             .request = request,
                                             .disks = {{"vda", kDisk}},
                                             .point = {.stored = {{"vda", {}}}}};
  }
  void wait(SimTime span) {
    const SimTime end = env.queue.now() + span;
    while (env.queue.step(end)) {
    }
  }
  [[nodiscard]] std::string rule() const {
    return checkers.violation() ? checkers.violation()->rule : "";
  }
};

}  // namespace

TEST_CASE("backup checkers: J1 catches a job beyond a limit, or beside an exclusive one") {
  Bench bench;
  bench.run(1, BackupJobKind::backup);
  CHECK(bench.rule().empty());
  SECTION("on one node") {
    bench.run(1, BackupJobKind::test);
  }
  SECTION("in one repository") {
    bench.run(2, BackupJobKind::backup);
    CHECK(bench.rule().empty());
    bench.run(3, BackupJobKind::backup);
  }
  SECTION("a prune") {
    bench.run(2, BackupJobKind::prune);
  }
  CHECK(bench.rule() == "J1");
}

TEST_CASE("backup checkers: D2 and D5 catch a point that differs from its instant") {
  Bench bench;
  SimJob& job = bench.run(1, BackupJobKind::backup);
  bench.checkers.on_point_sealed(job);
  CHECK(bench.rule().empty());
  const bool was_read = GENERATE(true, false);
  job.disks[0].instant[3] = 7;
  job.disks[0].to_read[3] = was_read;
  bench.checkers.on_point_sealed(job);
  CHECK(bench.rule() == (was_read ? "D2" : "D5"));
}

TEST_CASE("backup checkers: D5 catches a false difference, and a bypassed write that stays") {
  Bench bench;
  SimJob& job = bench.run(1, BackupJobKind::backup);
  SECTION("a false difference") {
    job.point.difference.emplace();
  }
  SECTION("a write that is not found in time") {
    bench.state.vms[vm_id(1)].name = "vm1";
    VmDeclaration& declared = bench.state.config.vms["vm1"];
    declared.domain.uuid = vm_id(1);
    declared.policy.backup = {.repository = "vault", .every = hours(1), .compare_every = hours(3)};
    bench.backups.bypassed[job.disks[0].instant[3] = 7];
    bench.checkers.on_point_sealed(job);
    CHECK(bench.rule().empty());
    job.request.time = job.request.time + hours(2);
  }
  bench.checkers.on_point_sealed(job);
  CHECK(bench.rule() == "D5");
}

TEST_CASE("backup checkers: D5 catches a point id that is used again") {
  Bench bench;
  bench.backups.point_ids.insert("1");
  bench.run(1, BackupJobKind::backup);
  CHECK(bench.rule() == "D5");
}

TEST_CASE("backup checkers: D3 catches a freeze without an intent") {
  Bench bench;
  bench.run(1, BackupJobKind::backup, Quiesce::attempt);
  CHECK(bench.rule() == "D3");
}

TEST_CASE("backup checkers: D3 catches a guest that stays frozen while it could be thawed") {
  Bench bench;
  SimDomain& guest = bench.boot(1);
  guest.frozen_from = SimTime(0);
  guest.agent_dead = true;
  bench.checkers.on_freeze(bench.host(1), vm_id(1));
  bench.wait(minutes(5));
  CHECK(bench.rule().empty());
  guest.agent_dead = false;
  bench.wait(minutes(2));
  CHECK(bench.rule() == "D3");
}

TEST_CASE("backup checkers: D4 catches a capture that stays open without its mover") {
  Bench bench;
  bench.backups.captures[vm_id(1)] = {NodeId(1), {}, "1"};
  bench.checkers.on_capture_orphaned(bench.host(1), vm_id(1));
  bench.wait(minutes(2));
  CHECK(bench.rule() == "D4");
}

TEST_CASE("backup checkers: D6 catches a second user of a disk that is being restored") {
  Bench bench;
  const SimJob& job = bench.run(1, BackupJobKind::restore);
  bench.checkers.on_restore_write(bench.host(1), job);
  CHECK(bench.rule().empty());
  SECTION("a guest on any node") {
    bench.boot(GENERATE(1U, 2U));
  }
  SECTION("another mover") {
    bench.run(2, BackupJobKind::restore);
  }
  bench.checkers.on_restore_write(bench.host(1), job);
  CHECK(bench.rule() == "D6");
}

TEST_CASE("backup checkers: D6 catches a partly restored disk that boots or is backed up") {
  Bench bench;
  bench.backups.disks[kDisk].partial = true;
  SECTION("a boot") {
    bench.boot(1);
  }
  SECTION("a backup") {
    SimJob& job = bench.run(1, BackupJobKind::backup);
    job.disks[0].instant_partial = true;
    bench.checkers.on_point_sealed(job);
  }
  CHECK(bench.rule() == "D6");
}

TEST_CASE("backup workload: a partly restored disk that awaits the next start is repaired") {
  SimOptions options;
  options.vms = 1;
  options.adjust = [](Declarations& all) {
    all.repositories["vault"] = simulated_repository("vault");
    declare_restorable_image(all, "vm1");
    all.vms["vm1"].policy.backup = BackupPolicy{.repository = "vault", .every = Duration(0)};
  };
  SimCluster cluster(options);
  REQUIRE(cluster.bootstrap() == "");
  const SimNode& via = cluster.node(1);
  SimBackupWorld& world = cluster.env().world.backups;
  world.job_time = seconds(8);
  cluster.send(via.id(), BackupCommand{.vm = "vm1"});
  cluster.run_for(minutes(1));
  const SimPoint* point = world.repositories["vault"].find(vm_id(1), "");
  REQUIRE(point != nullptr);
  auto restore = restore_in_place(cluster, via, vm_id(1), "vault", point->id, false);
  cluster.send(via.id(), std::move(restore.value()));
  REQUIRE(cluster.run_until([&] { return world.image(kDisk).partial; }, minutes(1)));
  world.repositories["vault"].fault = BackupError::repository_damaged;
  cluster.run_for(seconds(10));
  for (const char* disk : {"/san/other", kDisk}) {
    cluster.request(via.id(), declare_device(via.state().config, "vm1", "disk/vda", disk));
    cluster.run_for(minutes(1));
    REQUIRE(cluster.unsettled() == "");
  }
  REQUIRE(world.image(kDisk).partial);

  BackupWorkload workload(cluster);
  workload.clean_up();
  cluster.node(cluster.active_on(1).at(0)).power_off();
  CHECK(cluster.run_until([&] { return cluster.all_run(); }, minutes(5)));
  CHECK_FALSE(cluster.violated());
}

TEST_CASE("backup checkers: D7 catches a stop that does not end the backup") {
  Bench bench;
  const bool cancelled = GENERATE(true, false);
  bench.run(1, BackupJobKind::backup).cancelled = cancelled;
  bench.checkers.on_stop(bench.host(1), {OpId{Epoch(1), LogIndex(9)}, vm_id(1)});
  CHECK(bench.rule() == (cancelled ? "" : "D7"));
}

TEST_CASE("backup checkers: D8 catches a restore that discards data without a request") {
  Bench bench;
  bench.backups.restores_asked[vm_id(1)] = 1;
  const SimJob& job = bench.run(1, BackupJobKind::restore);
  bench.checkers.on_restore_begins(bench.host(1), job);
  CHECK(bench.rule().empty());
  bench.checkers.on_restore_begins(bench.host(1), job);
  CHECK(bench.rule() == "D8");
}

TEST_CASE("backup checkers: D8 catches the removal of the point from which a guest runs") {
  Bench bench;
  VmRestore& restore = bench.state.vms[vm_id(1)].disks.restore.emplace();
  restore.order = {"vault", vm_id(1), "1"};
  restore.overlay_node = NodeId(2);
  const RunBackupJob prune = bench.run(1, BackupJobKind::prune).request;
  bench.checkers.on_point_removed(bench.host(1), prune, vm_id(1), "2");
  CHECK(bench.rule().empty());
  bench.checkers.on_point_removed(bench.host(1), prune, vm_id(1), "1");
  CHECK(bench.rule() == "D8");
}

TEST_CASE("backup checkers: V10 catches a start with other disks than those of the point") {
  Bench bench;
  bench.backups.fill(kDisk);
  SimExpectedDisks& expected = bench.backups.expected[vm_id(1)];
  expected.disks["vda"] = bench.backups.image(kDisk).data;
  DispatchStart start{OpId{Epoch(1), LogIndex(1)}, vm_id(1)};
  start.changes["disk/vda"] = simulated_device("disk/vda", kDisk);
  bench.checkers.check_recovered_disks(bench.host(1), start);
  CHECK(bench.rule().empty());
  SECTION("other content") {
    bench.backups.fill(kDisk);
  }
  SECTION("another size") {
    bench.backups.image(kDisk).data.size -= 512;
  }
  SECTION("a further disk") {
    start.changes["disk/vdb"] = simulated_device("disk/vdb", "/san/other");
  }
  SECTION("a missing disk") {
    expected.disks["vdb"].reset();
  }
  bench.checkers.check_recovered_disks(bench.host(1), start);
  CHECK(bench.rule() == "V10");
}

TEST_CASE("backup checkers: V11 catches an incomplete point that counts as a complete one") {
  Bench bench;
  SECTION("when it is sealed") {
    SimJob& job = bench.run(1, BackupJobKind::backup);
    job.point.lacks_disk = true;
    bench.checkers.on_point_sealed(job);
  }
  SECTION("in a prune") {
    bench.backups.repositories["vault"].points[vm_id(1)] = {{"1"}, {"2"}, {.lacks_disk = true}};
    const RunBackupJob prune = bench.run(1, BackupJobKind::prune).request;
    bench.checkers.on_point_removed(bench.host(1), prune, vm_id(1), "1");
    CHECK(bench.rule().empty());
    bench.checkers.on_point_removed(bench.host(1), prune, vm_id(1), "2");
  }
  CHECK(bench.rule() == "V11");
}

TEST_CASE("backup checkers: D6 catches a snapshot job that writes while the guest runs") {
  Bench bench;
  SimJob& job = bench.run(1, BackupJobKind::snapshot);
  job.request.snapshot.emplace();
  bench.checkers.on_restore_write(bench.host(1), job);
  CHECK(bench.rule().empty());
  bench.boot(GENERATE(1U, 2U));
  bench.checkers.on_restore_write(bench.host(1), job);
  CHECK(bench.rule() == "D6");
}

TEST_CASE("backup checkers: V14 catches a ready snapshot that its image does not have") {
  Bench bench;
  bench.state.vms[vm_id(1)].name = "vm1";
  DomainFacts& domain = bench.state.config.vms["vm1"].domain;
  domain.uuid = vm_id(1);
  domain.devices["disk/vda"] = {kDisk};
  const DiskSnapshot snapshot{
      .id = "1", .name = "s", .complete = true, .disks = {{"vda", {kDisk}}}};
  bench.state.backups.snapshots.insert_or_assign(vm_id(1), std::vector{snapshot});
  bench.backups.fill(kDisk);
  SimDisk& disk = bench.backups.image(kDisk);
  SimGuestDisks& instant = bench.backups.instants[snapshot.tag()];
  instant["vda"] = disk.snapshots[snapshot.tag()].data = disk.data;
  bench.checkers.check_ready_snapshots(NodeId(1));
  CHECK(bench.rule().empty());
  SECTION("it is missing") {
    disk.snapshots.clear();
  }
  SECTION("another instant") {
    ++instant["vda"].content.front();
  }
  SECTION("an omitted disk") {
    instant["vdb"] = {};
  }
  SECTION("a partly written disk") {
    disk.snapshots.at(snapshot.tag()).partial = true;
  }
  bench.checkers.check_ready_snapshots(NodeId(1));
  CHECK(bench.rule() == "V14");
}

}  // namespace backup_rules_test
