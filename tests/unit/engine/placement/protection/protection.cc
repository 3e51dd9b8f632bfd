#include "clusterd/engine/placement/protection/protection.h"

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace protection_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// Two nodes with a BMC each. n2 can be fenced only by the two devices of its second level.
struct Lab : ClusterBuilder {
  Lab() {
    node("n1").node("n2").vm("a", {.on = "n1"}).vm("b", {.on = "n2"});
    state().view.wait_for_all = true;
    for (auto& [id, node] : state().nodes) node.facts.votes = {1, 1};  // two_node
    node_declaration("n1").fencing = {{"bmc-n1"}};
    node_declaration("n2").fencing = {{"bmc-n2"}, {"pdu-a", "pdu-b"}};
    reads("n1", "bmc-n1", Power::on);
    reads("n2", "pdu-a", Power::on);
    reads("n2", "pdu-b", Power::on);
  }
  void reads(const std::string& name, const std::string& device, Power reading) {
    NodeState& node = node_state(name);
    node.device_status[device] = {node.boot, reading, state().time, ""};
  }
};

std::size_t exposed(const ClusterState& state) {
  std::size_t sum = 0;
  for (const auto& [why, count] : unprotected_vms(state)) sum += count;
  return sum;
}

}  // namespace

TEST_CASE("protection: a VM is protected if its node can be fenced and another node remains") {
  Lab lab;
  CHECK(can_be_fenced(lab.state(), lab.node_id("n1")));
  CHECK(can_be_fenced(lab.state(), lab.node_id("n2")));
  CHECK(exposed(lab.state()) == 0);
}

TEST_CASE("protection: the canary of a drill never counts as unprotected") {
  Lab lab;
  lab.reads("n2", "pdu-b", Power::unknown);
  const std::size_t before = exposed(lab.state());
  lab.state().drill.run = DrillRun{lab.vm_id("b")};
  CHECK(exposed(lab.state()) + 1 == before);
}

TEST_CASE("protection: a VM is unprotected if its node has no verified fencing level") {
  Lab lab;
  SECTION("a device does not respond") {
    lab.reads("n2", "pdu-b", Power::unknown);
  }
  SECTION("a device reports the running node as off") {
    lab.reads("n2", "pdu-b", Power::off);
  }
  SECTION("a device was verified for an earlier boot") {
    lab.node_state("n2").device_status["pdu-b"].boot = BootId{test::numbered_uuid(9, 9)};
  }
  SECTION("no device is declared") {
    lab.node_declaration("n2").fencing.clear();
  }
  SECTION("the level has no devices") {
    lab.node_declaration("n2").fencing = {{}};
  }
  SECTION("the node is not declared") {
    lab.state().config.nodes.erase("n2");
  }
  CHECK(exposed(lab.state()) == 1);
}

TEST_CASE("protection: a VM is unprotected without another synced member or while disarmed") {
  Lab lab;
  SECTION("the other member has no copy of the state") {
    lab.state().view.voters.at(lab.node_id("n2")).phase = MemberPhase::joining;
    // n1 is still synced and could restart b.
    CHECK(exposed(lab.state()) == 1);
  }
  SECTION("disarmed") {
    lab.state().disarm = Disarm{};
    CHECK(exposed(lab.state()) == 2);
  }
}

TEST_CASE("protection: an undeclared domain counts as unprotected while its node is in the ring") {
  Lab lab;
  const VmId stranger{test::numbered_uuid(9, 1)};
  HostFacts& facts = lab.node_state("n2").facts;
  facts.undeclared[stranger] = {"stranger", {test::gib(1), 1}, "debian 12"};
  facts.undeclared[lab.vm_id("b")] = {"b", {}, ""};  // declared after n2 reported it
  REQUIRE(undeclared_domains(lab.state()).size() == 1);
  CHECK(undeclared_domains(lab.state())[0].vm == stranger);
  CHECK(undeclared_domains(lab.state())[0].node == lab.node_id("n2"));
  CHECK(unprotected_vms(lab.state()).at(Exposure::undeclared) == 1);
  lab.lose("n2");
  CHECK(undeclared_domains(lab.state()).empty());
}

TEST_CASE("protection: a VM that should not run or is not running is not counted") {
  Lab lab;
  lab.state().disarm = Disarm{};
  lab.command("a", DesiredState::stopped);
  lab.vm_state("b").holders.clear();
  CHECK(exposed(lab.state()) == 0);
}

}  // namespace protection_test
