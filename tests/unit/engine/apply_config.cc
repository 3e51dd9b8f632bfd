// What operators change: declarations, and orders for the whole cluster.
#include <catch2/catch.hpp>

#include "tests/support/logged_cluster.h"

using namespace clusterd;
using namespace clusterd::test;

namespace {

VmId declare_db(LoggedCluster& lab) {
  ChangeConfiguration change = lab.change();
  DomainFacts& domain = change.upsert.vms["db"].domain;
  domain.uuid = VmId{numbered_uuid(3, 99)};
  domain.size = {gib(1), 1};
  lab.must(change);
  return domain.uuid;
}

}  // namespace

TEST_CASE("apply: a device cannot be edited to switch the target of another node") {
  LoggedCluster lab;
  ChangeConfiguration change = lab.change();
  change.upsert.fence_devices["bmc-n3"] = lab.state().config.fence_devices.at("bmc-n2");
  CHECK_FALSE(lab.say(change).refusal.empty());
  CHECK(lab.state().config.version == change.base);
}

TEST_CASE("configuration: a host that has never joined is deleted without a proof") {
  LoggedCluster lab;
  SECTION("it is in corosync.conf") { lab.never_joined("n4"); }
  SECTION("it is only declared") { lab.state().config.nodes["n4"]; }
  ChangeConfiguration change = lab.change();
  change.delete_nodes = {"n4"};
  lab.must(change);
  CHECK_FALSE(lab.state().config.nodes.contains("n4"));
}

TEST_CASE("configuration: a state in doubt cannot know that a host has never joined") {
  LoggedCluster lab;
  lab.never_joined("n4");
  lab.activate([](Activate& next) { next.trusted = false; });
  ChangeConfiguration change = lab.change();
  change.delete_nodes = {"n4"};
  CHECK_THAT(lab.say(change).refusal, Catch::Contains("n4 is not proven dead"));
}

TEST_CASE("configuration: a fence device that is changed has to say on again") {
  LoggedCluster lab;
  ChangeConfiguration change = lab.change();
  const FenceDevice old = lab.state().config.fence_devices.at("bmc-n1");
  auto& devices = change.upsert.fence_devices;
  SECTION("another agent") { (devices["bmc-n1"] = old).agent = "fence_other"; }
  SECTION("another secret") { (devices["bmc-n1"] = old).secrets["password"] = "/etc/secret"; }
  SECTION("another one in its place") {
    devices["pdu"] = old;
    change.upsert.nodes["n1"].fencing = {{"pdu"}};
    change.delete_fence_devices = {"bmc-n1"};
  }
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  lab.must(change);
  lab.must(lab.bmc_says("n1", Power::off));
  CHECK_FALSE(is_dead(lab.state(), lab.host("n1")));
}

TEST_CASE("configuration: a new VM may run on a host with more guests than it can tell of") {
  LoggedCluster lab;
  auto& told = lab.node_state("n3").facts.undeclared;
  while (told.size() < kUndeclaredLimit) told[VmId{numbered_uuid(7, told.size())}];
  const VmId db = declare_db(lab);
  const VmState& vm = lab.vm_state("db");
  CHECK(vm.holders.contains(lab.host("n3")));
  // That it does not is no failure of it.
  lab.must(Report{db, vm.generation, DomainState::absent}, n3);
  CHECK(vm.holders.empty());
  CHECK(vm.failures.recent.empty());
}

TEST_CASE("configuration: a new VM does not wait for the word of a host") {
  LoggedCluster lab;
  SECTION("that has never joined") { lab.never_joined("n4"); }
  SECTION("that has never joined, and leaves the ring again") {
    lab.never_joined("n4");
    lab.in_ring_without_daemon(n4);
  }
  SECTION("that has left in peace") {
    lab.must(Leave{lab.node("n4").host("n4").boot}, n4);
    lab.leaves_ring(n4);
    if (GENERATE(false, true)) lab.wait(lab.state().config.cluster.timers.leave_grace);
  }
  const VmId db = declare_db(lab);
  lab.leaves_ring(n4);
  for (const NodeId id : {n1, n2, n3}) lab.must(Report{db}, id);
  CHECK(unreported(lab.state(), db, lab.vm_state("db")) == "");
}

TEST_CASE("configuration: a new VM waits for a host whose clusterd is too old, and says so") {
  LoggedCluster lab;
  lab.state().feature_level = 2;
  lab.joins(n3, lab.host("n3").boot, lab.node_state("n3").machine);
  CHECK(lab.say(Synced{}, n3).refusal == "its clusterd is too old");
  const VmId db = declare_db(lab);
  for (const NodeId id : {n1, n2}) lab.must(Report{db}, id);
  CHECK(unreported(lab.state(), db, lab.vm_state("db")).starts_with("n3 cannot say whether"));
}

TEST_CASE("cluster orders: a VM that was started alone after a shutdown is left as it is") {
  LoggedCluster lab;
  lab.must(OrderCluster{ClusterOrderKind::shutdown});
  lab.must(OrderVm{lab.web, VmOrderKind::start});
  const VmState before = lab.vm_state("web");
  lab.wait(Duration(1000));
  CHECK(lab.say(OrderCluster{ClusterOrderKind::shutdown})
            .refusal.starts_with("the cluster is shut down"));
  lab.must(OrderCluster{ClusterOrderKind::start});
  CHECK(lab.vm_state("web") == before);
  CHECK(shutdown_text(lab.state()) == "");
}

TEST_CASE("cluster orders: a state is accepted without the inventory of a condemned boot") {
  LoggedCluster lab;
  lab.activate([](Activate& next) { next.trusted = false; });
  lab.dies("n3");
  lab.joins(n3, lab.host("n3").boot, lab.node_state("n3").machine);
  lab.must(AcceptState{n2});
  CHECK(lab.state().accepted);
}

TEST_CASE("cluster orders: disarm warns of a lost host's watchdog only if this boot armed it") {
  LoggedCluster lab;
  lab.must(TellWatchdog{{lab.host("n1").boot, true}}, n1);
  const bool booted = GENERATE(false, true);
  if (booted) lab.joins(n1, another_boot(), lab.node_state("n1").machine);
  lab.leaves_ring(n1);
  CHECK(lab.say(OrderCluster{ClusterOrderKind::disarm}).note.empty() == booted);
}
