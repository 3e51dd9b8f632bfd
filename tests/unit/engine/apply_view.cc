// What a new view means for hosts, and what they say of themselves.
#include <catch2/catch.hpp>

#include "tests/support/logged_cluster.h"

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("view: another machine id is let in when no old boot can run beside it") {
  LoggedCluster lab;
  SECTION("the old machine is proven dead") {
    lab.dies("n1");
    lab.another_machine_joins(n1);
  }
  SECTION("it is the same boot, which keeps its VMs") {
    lab.joins(n1, lab.host("n1").boot, {numbered_uuid(8, 2)});
    CHECK(holds_vms(lab.state(), lab.host("n1")));
  }
  CHECK(lab.say(Synced{}, n1).refusal == "");
}

TEST_CASE("view: a move that was planned to a dead host does not go to its successor") {
  LoggedCluster lab;
  const Host old = lab.host("n1");
  lab.dies("n1");
  lab.another_machine_joins(n1);
  lab.must(Synced{}, n1);
  lab.must(InventoryDone{lab.node_state("n1").facts}, n1);
  lab.run("web", "n2");
  CHECK(lab.say(MigrateVm{lab.web, {}, lab.host("n2"), old}).refusal == "n1 is no synced member");
}

TEST_CASE("view: a member that no nodelist has named is asked about VMs that have never run") {
  LoggedCluster lab;
  lab.vm("db");
  lab.another_machine_joins(n4);
  CHECK(lab.vm_state("db").awaiting == FlatSet<NodeId>{n4});
}

TEST_CASE("view: a drain until the next boot outlasts other views, and its repetition") {
  LoggedCluster lab;
  OrderNode drain = lab.forced(NodeOrderKind::drain, "n1");
  drain.until_boot = true;
  lab.must(drain);
  lab.leaves_ring(n3);
  CHECK(lab.node_state("n1").maintenance);
  drain.until_boot = GENERATE(true, false);
  lab.must(drain);
  CHECK(lab.events(EventKind::order).size() == (drain.until_boot ? 1 : 2));
  lab.joins(n1, another_boot(), lab.node_state("n1").machine);
  CHECK(lab.node_state("n1").maintenance == !drain.until_boot);
}

TEST_CASE("view: a drained host that said goodbye is missed only if it has left VMs running") {
  LoggedCluster lab;
  const std::string name = GENERATE("n1", "n3");
  lab.must(lab.forced(NodeOrderKind::drain, name));
  lab.must(Leave{lab.host(name).boot}, lab.node_id(name));
  lab.leaves_ring(lab.node_id(name));
  lab.wait(lab.state().config.cluster.timers.leave_grace);
  lab.must(Advance{});
  CHECK(lab.node_state(name).loss.has_value() == (name == "n1"));
}

TEST_CASE("view: a goodbye runs out also while nobody is synced") {
  LoggedCluster lab;
  lab.must(Leave{lab.host("n1").boot}, n1);
  lab.activate([](Activate& next) {
    next.members.erase(n1);
    for (auto& [id, member] : next.members) member.phase = MemberPhase::joining;
  });
  lab.wait(lab.state().config.cluster.timers.leave_grace);
  lab.must(Mark{});
  CHECK(lab.node_state("n1").loss);
}

TEST_CASE("view: a daemon is not set aside for the silence of the one before it") {
  LoggedCluster lab;
  CHECK(lab.say(Demote{n1, Incarnation(99), "silent"}).refusal == "it has a new daemon");
}

TEST_CASE("view: of very many failovers the oldest is forgotten") {
  LoggedCluster lab;
  for (std::size_t n = 0; n <= kFailoverLimit; ++n) {
    lab.joins(n1, lab.host("n1").boot, lab.node_state("n1").machine);
    lab.leaves_ring(n1);
  }
  CHECK(lab.state().failovers.size() == kFailoverLimit);
  CHECK(lab.state().failovers.contains(lab.vm_state("web").failover));
}

TEST_CASE("host words: a reset by the watchdog is told once, also in a host's first word") {
  LoggedCluster lab;
  WatchdogWord word{lab.host("n1").boot};
  word.last_reset = "at noon";
  for (int n = 0; n < 2; ++n) lab.must(TellWatchdog{word}, n1);
  CHECK(lab.events(EventKind::watchdog).size() == 1);
}

TEST_CASE("host words: a storage that stays lost for another reason is no news") {
  LoggedCluster lab;
  for (const char* why : {"no answer", "I/O error"}) lab.must(TellStorage{{{"san", {true, why}}}});
  CHECK(lab.events(EventKind::storage).size() == 1);
}

TEST_CASE("view: a declaration belongs to a node id only when a view has named it") {
  LoggedCluster lab;
  const NodeDeclaration& declared = lab.state().config.nodes["n4"];
  CHECK(node_declaration(lab.state(), n4) == nullptr);
  lab.activate([](Activate& next) { next.names[n4] = "n4"; });
  CHECK(node_declaration(lab.state(), n4) == &declared);
}

TEST_CASE("view: executors that die one after the other make no storm of fences") {
  LoggedCluster lab;
  lab.leaves_ring(n1);
  for (std::uint64_t attempt = 1; attempt <= 4; ++attempt) {
    CHECK(lab.node_state("n1").loss->next_attempt <= lab.now());
    lab.must(OperatePower{PowerOpKind::fence, lab.host("n1"), n3});
    lab.activate([&](Activate& next) { next.members.at(n3).incarnation.value = 100 + attempt; });
  }
  CHECK(lab.node_state("n1").loss->next_attempt > lab.now());
}
