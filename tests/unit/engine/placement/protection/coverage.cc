#include "clusterd/engine/placement/protection/coverage.h"

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace coverage_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// Four running VMs: a has health checks, b is preemptible, c is unmanaged, and one is undeclared.
struct Lab : ClusterBuilder {
  Lab() {
    node("n1").node("n2").vm("a", {.on = "n1"}).vm("b", {.on = "n2", .preemptible = true});
    vm("c", {.on = "n2"}).command("c", DesiredState::unmanaged).vm("off");
    for (const char* name : {"n1", "n2"}) {
      node_state(name).facts.votes = {1, 1};  // two_node
      node_declaration(name).fencing = {{"bmc"}};
      node_state(name).device_status["bmc"] = {node_state(name).boot, Power::on, {}, "", {}};
    }
    state().view.wait_for_all = true;
    declaration("a").policy.health = HealthPolicy{};
    declaration("a").policy.health->guest_agent = GuestAgentCheck{};
    node_state("n1").facts.undeclared[VmId{test::numbered_uuid(9, 1)}] = {"stranger", {}, ""};
  }
};

Reserve reserve_with(std::vector<Blocking> blocking) {
  Reserve reserve;
  reserve.tolerated = blocking.empty() ? 1 : 0;
  reserve.blocking = std::move(blocking);
  return reserve;
}

}  // namespace

TEST_CASE("coverage: running VMs are counted by the kind of protection") {
  const Lab lab;
  const Reserve reserve = reserve_with({});
  const CoverageReport found = coverage_of(lab.build(), &reserve);
  CHECK(found.active == 4);
  CHECK(found.recovered == 2);
  CHECK(found.checked == 1);
  CHECK(found.placed == 1);  // b is preemptible
}

TEST_CASE("coverage: VMs on a node whose failure is not tolerated have no guaranteed capacity") {
  const Lab lab;
  const Reserve needs_n1 = reserve_with({{{lab.node_id("n1")}, lab.vm_id("a")}});
  CHECK(coverage_of(lab.build(), &needs_n1).placed == 0);
  const Reserve needs_n2 = reserve_with({{{lab.node_id("n2")}, lab.vm_id("b")}});
  CHECK(coverage_of(lab.build(), &needs_n2).placed == 1);
  CHECK(coverage_of(lab.build(), nullptr).placed == 0);
  const Reserve undecided{.proof = Proof::unknown};
  CHECK(coverage_of(lab.build(), &undecided).placed == 0);
}

TEST_CASE("coverage: a VM on a node that cannot be fenced does not count as recovered") {
  Lab lab;
  lab.node_declaration("n1").fencing.clear();
  CHECK(coverage_of(lab.state(), nullptr).recovered == 1);
}

TEST_CASE("coverage: a VM that no other node may start does not count as recovered") {
  Lab lab;
  SECTION("it has a missed disk") {
    lab.vm_state("a").definition.missed["disk/vda"] = {lab.node_id("n2"), "/san/overlay"};
  }
  SECTION("the other node has a stray definition") {
    lab.node_state("n2").facts.stray_definitions[lab.vm_id("a")] = lab.vm_id("a");
  }
  const Reserve reserve = reserve_with({});
  const CoverageReport found = coverage_of(lab.state(), &reserve);
  CHECK(found.recovered == 1);
  CHECK(found.placed == 0);
}

TEST_CASE("coverage: an incomplete list of blocking nodes guarantees nothing for the others") {
  using test::gib;
  ClusterBuilder cluster;
  SECTION("one failure is undecided, and another is infeasible") {
    for (const char* name : {"n1", "n2", "n3"}) cluster.node(name, {.memory = gib(10)});
    for (const char* name : {"a", "b"}) cluster.vm(name, {.on = "n1", .memory = gib(6)});
    cluster.vm("c", {.on = "n1", .memory = gib(5)});
    cluster.vm("pinned", {.on = "n2", .memory = gib(1), .placement = {.allow = {"n2"}}});
  }
  SECTION("there are too many blocking nodes to list") {
    for (std::size_t n = 0; n <= kMaxBlockingSets; ++n) {
      const std::string name = "n" + std::to_string(n);
      cluster.node(name, {.memory = gib(4)}).vm(name, {.on = name});
    }
  }
  const Reserve reserve = reserve_of(cluster.state(), cluster.state().time, {.set_steps = 0});
  CHECK(coverage_of(cluster.state(), &reserve).placed == 0);
}

}  // namespace coverage_test
