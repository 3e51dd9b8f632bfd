// Configuration changes and commands for the whole cluster.

#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/membership.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace apply_config_test {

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

TEST_CASE("apply: a fence device cannot be changed to power off another node") {
  LoggedCluster lab;
  ChangeConfiguration change = lab.change();
  change.upsert.fence_devices["bmc-n3"] = lab.state().config.fence_devices.at("bmc-n2");
  CHECK(lab.deliver(change).rejection);
  CHECK(lab.state().config.version == change.base);
}

TEST_CASE("apply: a value outside its range is rejected") {
  LoggedCluster lab;
  ChangeConfiguration change = lab.change();
  change.upsert.cluster.emplace().parallel_starts_per_node = 0;
  CHECK(lab.deliver(change).rejection == notice::config_finding);
  CHECK(lab.state().config.version == change.base);
}

TEST_CASE("configuration: a node that has never joined can be deleted without fencing") {
  LoggedCluster lab;
  SECTION("it is in corosync.conf") {
    lab.never_joined("n4");
  }
  SECTION("it is only declared") {
    lab.state().config.nodes["n4"];
  }
  ChangeConfiguration change = lab.change();
  change.deletions = {{ConfigSection::nodes, "n4"}};
  lab.must(change);
  CHECK_FALSE(lab.state().config.nodes.contains("n4"));
}

TEST_CASE("configuration: an untrusted state cannot rule out that a node has joined") {
  LoggedCluster lab;
  lab.never_joined("n4");
  lab.install_view([](InstallView& next) { next.trusted = false; });
  ChangeConfiguration change = lab.change();
  change.deletions = {{ConfigSection::nodes, "n4"}};
  CHECK(lab.deliver(change).rejection.value().contains(notice::delete_node_not_dead));
}

TEST_CASE("configuration: a rename resets only the devices that may use the node name") {
  LoggedCluster lab;
  const bool has_plug = GENERATE(true, false);
  FenceDevice& device = lab.state().config.fence_devices.at("bmc-n1");
  device.agent = "fence_virsh";
  device.options = {{"ip", "192.0.2.99"}};
  if (has_plug) device.options["plug"] = "n1";
  NodeState& node = lab.node_state("n1");
  node.listed_name = "n1.example.org";
  REQUIRE(node.device_status.contains("bmc-n1"));
  ChangeConfiguration change = lab.change();
  change.upsert.nodes["n1.example.org"] = lab.state().config.nodes.at("n1");
  lab.must(change);
  CHECK(node.name == "n1.example.org");
  CHECK(node.device_status.contains("bmc-n1") == has_plug);
}

TEST_CASE("configuration: a lost node cannot be renamed") {
  LoggedCluster lab;
  lab.lose("n1");
  lab.node_state("n1").listed_name = "n1.example.org";
  ChangeConfiguration change = lab.change();
  change.upsert.nodes["n1.example.org"] = lab.state().config.nodes.at("n1");
  CHECK(lab.deliver(change).rejection.value().contains(notice::config_rename_lost_node));
}

TEST_CASE("configuration: a changed fence device must report \"on\" again") {
  LoggedCluster lab;
  ChangeConfiguration change = lab.change();
  const FenceDevice old = lab.state().config.fence_devices.at("bmc-n1");
  auto& devices = change.upsert.fence_devices;
  SECTION("another agent") {
    (devices["bmc-n1"] = old).agent = "fence_other";
  }
  SECTION("another secret") {
    (devices["bmc-n1"] = old).secrets["password"] = "/etc/secret";
  }
  SECTION("another device replaces it") {
    devices["pdu"] = old;
    change.upsert.nodes["n1"].fencing = {{"pdu"}};
    change.deletions = {{ConfigSection::fence_devices, "bmc-n1"}};
  }
  lab.leaves_ring(n1);
  lab.must(lab.power(PowerOpKind::fence, "n1"));
  lab.must(change);
  lab.must(lab.bmc_reports("n1", Power::off));
  CHECK_FALSE(is_dead(lab.state(), lab.host("n1")));
}

TEST_CASE("configuration: a new VM may be running on a node whose list of domains is truncated") {
  LoggedCluster lab;
  auto& reported = lab.node_state("n3").facts.undeclared;
  while (reported.size() < kUndeclaredLimit) reported[VmId{numbered_uuid(7, reported.size())}];
  const VmId db = declare_db(lab);
  const VmState& vm = lab.vm_state("db");
  CHECK(vm.holders.contains(lab.host("n3")));
  // The report that the VM does not run there is not a failure of the VM.
  lab.must(ReportVm{db, vm.generation, DomainState::absent}, n3);
  CHECK(vm.holders.empty());
  CHECK(vm.failures.recent.empty());
}

TEST_CASE("configuration: a VM that was declared smaller has its new size once it has stopped") {
  LoggedCluster lab;
  ChangeConfiguration change = lab.change();
  VmDeclaration& web = change.upsert.vms["web"] = lab.state().config.vms.at("web");
  web.domain.size.memory = gib(1);
  web.policy.state = DesiredState::stopped;
  lab.must(change);
  const VmState& vm = lab.vm_state("web");
  CHECK(vm.size.memory == gib(4));
  lab.must(ReportVm{lab.web, vm.generation, DomainState::absent}, n1);
  CHECK(vm.size.memory == gib(1));
}

TEST_CASE("configuration: a new VM does not wait for the report of a node") {
  LoggedCluster lab;
  SECTION("that has never joined") {
    lab.never_joined("n4");
  }
  SECTION("that has never joined, and leaves the ring again") {
    lab.never_joined("n4");
    lab.in_ring_without_daemon(n4);
  }
  SECTION("that has shut down cleanly") {
    lab.must(Leave{lab.node("n4").host("n4").boot}, n4);
    lab.leaves_ring(n4);
    if (GENERATE(false, true)) lab.wait(lab.state().config.cluster.timers.rejoin_timeout);
  }
  const VmId db = declare_db(lab);
  lab.leaves_ring(n4);
  for (const NodeId id : {n1, n2, n3}) lab.must(ReportVm{db}, id);
  CHECK_FALSE(missing_report(lab.state(), db, lab.vm_state("db")));
}

TEST_CASE("configuration: a new VM waits for a node whose clusterd is too old") {
  LoggedCluster lab;
  lab.state().feature_level = 2;
  lab.joins(n3, lab.host("n3").boot, lab.node_state("n3").machine);
  CHECK(lab.deliver(Synced{}, n3).rejection == notice::daemon_too_old);
  const VmId db = declare_db(lab);
  for (const NodeId id : {n1, n2}) lab.must(ReportVm{db}, id);
  const auto missing = missing_report(lab.state(), db, lab.vm_state("db"));
  CHECK(missing.value().contains(notice::report_impossible_too_old));
}

TEST_CASE("cluster commands: cluster start does not change a VM that was started on its own") {
  LoggedCluster lab;
  lab.must(ClusterCommandEntry{ClusterCommandKind::shutdown});
  lab.must(VmCommandEntry{lab.web, VmCommandKind::start});
  const VmState before = lab.vm_state("web");
  lab.wait(Duration(1000));
  CHECK(lab.deliver(ClusterCommandEntry{ClusterCommandKind::shutdown}).rejection ==
        notice::cluster_shut_down);
  lab.must(ClusterCommandEntry{ClusterCommandKind::start});
  CHECK(lab.vm_state("web") == before);
  CHECK_FALSE(shutdown_notice(lab.state()));
}

TEST_CASE(
    "cluster commands: a state is accepted without the inventory of a boot that is confirmed "
    "dead") {
  LoggedCluster lab;
  lab.install_view([](InstallView& next) { next.trusted = false; });
  lab.dies("n3");
  lab.joins(n3, lab.host("n3").boot, lab.node_state("n3").machine);
  lab.must(AcceptState{n2});
  CHECK(lab.state().is_accepted());
}

TEST_CASE(
    "cluster commands: disarm warns about a lost node's watchdog only if its current boot armed "
    "it") {
  LoggedCluster lab;
  lab.must(ReportWatchdog{{lab.host("n1").boot, true}}, n1);
  const bool booted = GENERATE(false, true);
  if (booted) lab.joins(n1, another_boot(), lab.node_state("n1").machine);
  lab.leaves_ring(n1);
  CHECK(lab.deliver(ClusterCommandEntry{ClusterCommandKind::disarm}).note.has_value() == !booted);
}

TEST_CASE_METHOD(LoggedCluster, "config: a deletion names each object that is not declared") {
  ChangeConfiguration body = change();
  std::set<std::string> expected;
  for (const SectionTraits& section : all_sections()) {
    body.deletions.insert({section.id, "typo"});
    expected.insert(std::string(section.key) + ".typo");
  }
  std::set<std::string> paths;
  for (const Finding& finding : validate_change(state(), body).findings) {
    if (finding.notice == notice::delete_not_declared) paths.insert(finding.path);
  }
  CHECK(paths == expected);
}

}  // namespace apply_config_test
