// How views and the reports of members change the state of nodes.

#include "clusterd/notices/core.h"
#include "clusterd/notices/membership.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace apply_view_test {

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("view: a node with a new machine id may sync if no old boot can still be running") {
  LoggedCluster lab;
  SECTION("the old machine is confirmed dead") {
    lab.dies("n1");
    lab.another_machine_joins(n1);
  }
  SECTION("it is the same boot, which keeps its VMs") {
    lab.joins(n1, lab.host("n1").boot, {numbered_uuid(8, 2)});
    CHECK(holds_vms(lab.state(), lab.host("n1")));
  }
  CHECK_FALSE(lab.deliver(Synced{}, n1).rejection);
}

TEST_CASE("view: a migration that was planned to a dead node does not go to its replacement") {
  LoggedCluster lab;
  const NodeBoot old = lab.host("n1");
  lab.dies("n1");
  lab.another_machine_joins(n1);
  lab.must(Synced{}, n1);
  lab.must(InventoryDone{lab.node_state("n1").facts}, n1);
  lab.run("web", "n2");
  CHECK(lab.deliver(MigrateVm{lab.web, {}, lab.host("n2"), old}).rejection ==
        notice::node_not_synced("n1"));
}

TEST_CASE("view: a VM that has never run awaits the report of a member outside the nodelist") {
  LoggedCluster lab;
  lab.vm("db");
  lab.another_machine_joins(n4);
  CHECK(lab.vm_state("db").awaiting == IdSet<NodeId>{n4});
}

TEST_CASE("view: a drain until the next boot survives other views and a repeated command") {
  LoggedCluster lab;
  NodeCommandEntry drain = lab.forced(NodeCommandKind::drain, "n1");
  drain.until_boot = true;
  lab.must(drain);
  lab.leaves_ring(n3);
  CHECK(lab.node_state("n1").maintenance);
  drain.until_boot = GENERATE(true, false);
  lab.must(drain);
  CHECK(lab.events(EventKind::command).size() == (drain.until_boot ? 1 : 2));
  lab.joins(n1, another_boot(), lab.node_state("n1").machine);
  CHECK(lab.node_state("n1").maintenance == !drain.until_boot);
}

TEST_CASE("view: a drained node that stopped cleanly is lost only if it left VMs running") {
  LoggedCluster lab;
  const std::string name = GENERATE("n1", "n3");
  lab.must(lab.forced(NodeCommandKind::drain, name));
  lab.must(Leave{lab.host(name).boot}, lab.node_id(name));
  lab.leaves_ring(lab.node_id(name));
  lab.wait(lab.state().config.cluster.timers.rejoin_timeout);
  lab.must(Tick{});
  CHECK(lab.node_state(name).loss.has_value() == (name == "n1"));
}

TEST_CASE("view: only a reboot without a clean shutdown counts as the loss of the node's VMs") {
  LoggedCluster lab;
  const bool clean = GENERATE(true, false);
  if (clean) lab.must(Leave{lab.host("n1").boot}, n1);
  lab.leaves_ring(n1);
  lab.joins(n1, another_boot(), lab.node_state("n1").machine);
  const VmState& vm = lab.vm_state("web");
  CHECK(vm.holders.empty());
  CHECK(vm.next_cause == (clean ? Cause::node_rebooted : Cause::node_lost));
  CHECK(vm.failures.recent.empty());
  CHECK_FALSE(vm.guest_off);
}

TEST_CASE("view: the rejoin timeout also expires while no member is synced") {
  LoggedCluster lab;
  lab.must(Leave{lab.host("n1").boot}, n1);
  lab.install_view([](InstallView& next) {
    next.members.erase(n1);
    for (auto& [id, member] : next.members) member.phase = MemberPhase::joining;
  });
  lab.wait(lab.state().config.cluster.timers.rejoin_timeout);
  lab.must(SnapshotBarrier{});
  CHECK(lab.node_state("n1").loss);
}

TEST_CASE("view: a restarted daemon is not demoted for the lag of its predecessor") {
  LoggedCluster lab;
  CHECK(lab.deliver(Demote{n1, Incarnation(99), notice::external_message("slow")}).rejection ==
        notice::demote_daemon_restarted);
}

TEST_CASE("view: the oldest failover record is dropped at the limit") {
  LoggedCluster lab;
  for (std::size_t n = 0; n <= kFailoverLimit; ++n) {
    lab.joins(n1, lab.host("n1").boot, lab.node_state("n1").machine);
    lab.leaves_ring(n1);
  }
  CHECK(lab.state().failovers.size() == kFailoverLimit);
  CHECK(lab.state().failovers.contains(lab.vm_state("web").failover));
}

TEST_CASE("node reports: a watchdog reset is recorded once, even from a node's first report") {
  LoggedCluster lab;
  WatchdogStatus status{lab.host("n1").boot};
  status.last_reset = "at noon";
  for (int n = 0; n < 2; ++n) lab.must(ReportWatchdog{status}, n1);
  CHECK(lab.events(EventKind::watchdog).size() == 1);
}

TEST_CASE("node reports: a new error on a storage that is already lost adds no event") {
  LoggedCluster lab;
  for (const char* error : {"timeout", "I/O error"})
    lab.must(ReportStorage{{{"san", {true, error}}}});
  CHECK(lab.events(EventKind::storage).size() == 1);
}

TEST_CASE("view: a declaration belongs to a node id only when a view has named it") {
  LoggedCluster lab;
  const NodeDeclaration& declared = lab.state().config.nodes["n4"];
  CHECK(node_declaration(lab.state(), n4) == nullptr);
  lab.install_view([](InstallView& next) { next.names[n4] = "n4"; });
  CHECK(node_declaration(lab.state(), n4) == &declared);
}

TEST_CASE("view: executors that keep failing do not cause a storm of fences") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  for (std::uint64_t attempt = 1; attempt <= 4; ++attempt) {
    CHECK(lab.node_state("n1").loss->next_attempt <= lab.now());
    lab.must(OperatePower{PowerOpKind::fence, lab.host("n1"), n3});
    lab.install_view(
        [&](InstallView& next) { next.members.at(n3).incarnation.value = 100 + attempt; });
  }
  CHECK(lab.node_state("n1").loss->next_attempt > lab.now());
}

}  // namespace apply_view_test
