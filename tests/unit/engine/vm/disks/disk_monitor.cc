#include "clusterd/engine/vm/disks/disk_monitor.h"

#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/notices/disks.h"
#include "tests/support/component_bench.h"

namespace disk_monitor_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct DiskBench : ComponentBench {
  DiskMonitor monitor;
  const RbdClient client{{NeedKind::network_disk, "rbd/web"}, "192.0.2.1:0/7"};
  const DiskStatuses on_rbd{{"vda", {DiskIo::ok, DiskLock::removable, 0s, client}}};

  void step() {
    next_step(kProposalTimeout);
    monitor.reconcile(*this, VmScope::all());
  }
  ReportDisks report(DiskStatuses disks) { return {web, web_state().generation, std::move(disks)}; }
  // Logs the client of web, ends its QEMU, and opens a start on this node.
  void restart() {
    cluster.must(report(on_rbd), n1);
    web_state().holders.at(self_boot()) = {};
    web_state().generation = web_state().generation.next();
    open_operation(VmOpKind::start);
  }
  VmReport status() {
    VmReport vm{"web"};
    vm.state = VmStatus::running;
    vm.health = Health::healthy;
    report_disks(state(), web, cluster_now(), vm);
    return vm;
  }
};

}  // namespace

TEST_CASE_METHOD(DiskBench, "disk monitor: a status is proposed until it is logged") {
  step();
  CHECK(only<WatchDisks>().vm == web);
  monitor.on(*this, report({}));
  step();
  CHECK(effects().empty());
  monitor.on(*this, report(on_rbd));
  step();
  step();
  cluster.must(only<ReportDisks>(), n1);
  step();
  CHECK(effects().empty());
}

TEST_CASE_METHOD(DiskBench, "disk monitor: a new daemon keeps its predecessor's report") {
  cluster.must(report(on_rbd), n1);
  step();
  CHECK(only<WatchDisks>().known == on_rbd);
  CHECK(none<ReportDisks>());
}

TEST_CASE_METHOD(DiskBench, "disk monitor: a start releases the previous client once") {
  restart();
  all_applied = false;
  step();
  CHECK(none<ReleaseLocks>());
  all_applied = true;
  step();
  CHECK(only<ReleaseLocks>().clients == std::vector{client});
  step();
  CHECK(none<ReleaseLocks>());
}

TEST_CASE_METHOD(DiskBench, "disk monitor: no other operation releases a client") {
  cluster.must(report(on_rbd), n1);
  open_operation(GENERATE(VmOpKind::stop, VmOpKind::migrate, VmOpKind::migrate_finish));
  step();
  CHECK(none<ReleaseLocks>());
}

TEST_CASE_METHOD(DiskBench, "disk monitor: a node without quorum releases no client") {
  restart();
  membership.quorum.quorate = false;
  step();
  CHECK(none<ReleaseLocks>());
}

TEST_CASE_METHOD(DiskBench, "disk monitor: no client is recorded while its start is open") {
  open_operation(VmOpKind::start);
  CHECK(cluster.deliver(report(on_rbd), n1).rejection == notice::report_during_operation);
  web_state().operation.reset();
  CHECK(cluster.deliver(report(on_rbd), n2).rejection == notice::report_during_operation);
  CHECK(watched_disks(state(), web) == nullptr);
}

TEST_CASE_METHOD(DiskBench, "disk monitor: a failed release is an alarm for a limited time") {
  restart();
  step();
  monitor.on(*this, LocksReleased{web, kOp, {}, "denied"});
  step();
  cluster.must(only<LocksReleased>(), n1);
  step();
  CHECK(effects().empty());
  CHECK(status().disks.lock_problems == std::vector{notice::rbd_release_failed("web", "denied")});
  next_step(kReleaseAlarm);
  CHECK(status().disks.lock_problems.empty());
}

TEST_CASE_METHOD(DiskBench, "disk monitor: failing I/O makes only the current run unhealthy") {
  cluster.must(report({{"vda", {DiskIo::failing}}}), n1);
  CHECK(status().health == Health::unhealthy);
  CHECK(status().reason == notice::disk_io_failing("web", "vda", "n1"));
  CHECK(web_state().holders.at(self_boot()).health != Health::unhealthy);
  web_state().generation = web_state().generation.next();
  CHECK(status().health == Health::healthy);
}

TEST_CASE_METHOD(DiskBench, "disk monitor: a deleted VM leaves no record") {
  cluster.must(report(on_rbd), n1);
  web_state().tombstone = true;
  release_holder(cluster.state(), web, self_boot());
  CHECK(watched_disks(state(), web) == nullptr);
}

TEST_CASE_METHOD(DiskBench, "disk monitor: a hung QEMU is unhealthy until it responds again") {
  step();
  for (const bool hung : {true, false}) {
    monitor.on(*this, ReportDisks{web, web_state().generation, {}, hung});
    step();
    cluster.must(only<ReportDisks>(), n1);
    CHECK(status().health == (hung ? Health::unhealthy : Health::healthy));
    CHECK(status().reason.has_value() == hung);
    step();
    CHECK(effects().empty());
  }
}

TEST_CASE_METHOD(DiskBench, "disk monitor: a disk that cannot be watched or unlocked is an alarm") {
  const auto alarms = [&](DiskLock lock, const std::string& problem) {
    cluster.must(report({{"vda", {.lock = lock, .problem = problem}}}), n1);
    return status().disks.lock_problems;
  };
  CHECK(alarms(DiskLock::none, "no statistics").at(0) == notice::hung_io_undetectable);
  CHECK(alarms(DiskLock::unidentified, "no watcher").at(0) == notice::rbd_client_unidentified);
  CHECK(alarms(DiskLock::unidentified, "").empty());
  CHECK(alarms(DiskLock::permanent, "").at(0) == notice::nfs_lock_permanent);
  CHECK_FALSE(lock_lease(state(), web));
}

}  // namespace disk_monitor_test
