#include "clusterd/engine/placement/scheduler/plan_vms.h"

#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace plan_vms_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

std::vector<Body> vm_intents(LoggedCluster& lab) {
  return plan_vms(lab.state(), lab.now()).intents;
}

}  // namespace

TEST_CASE("planner: a cluster shutdown takes precedence over a requested restart") {
  LoggedCluster lab;
  lab.must(VmCommandEntry{lab.web, VmCommandKind::restart});
  lab.must(ClusterCommandEntry{ClusterCommandKind::shutdown});
  CHECK(std::get<StopVm>(vm_intents(lab).at(0)).cause == Cause::desired);
}

TEST_CASE("planner: a failed preemption is retried after its delay") {
  LoggedCluster lab;
  lab.declaration("web").policy.preemptible = true;
  lab.declaration("web").policy.migration = MigrationPolicy::never;
  lab.vm("big", {.memory = gib(62), .placement = {.allow = {"n1"}}});
  lab.vm_state("big").next_cause = Cause::node_lost;
  lab.vm_state("web").next_stop = lab.now() + Duration(1000);
  CHECK(vm_intents(lab).empty());
  lab.wait(Duration(1000));
  CHECK(std::get<StopVm>(vm_intents(lab).at(0)).cause == Cause::preempted);
}

TEST_CASE("planner: a VM waits for its rebooted node, but not for a boot that is confirmed dead") {
  LoggedCluster lab;
  const MachineId machine = lab.node_state("n1").machine;
  lab.joins(n1, another_boot(), machine);
  CHECK(vm_intents(lab).empty());
  lab.dies("n1");
  lab.joins(n1, another_boot(), machine);
  CHECK(std::get<StartVm>(vm_intents(lab).at(0)).on.node != n1);
}

TEST_CASE("planner: a VM is not stopped for a move whose target a start is about to take") {
  LoggedCluster lab;
  lab.declaration("web").policy.migration = MigrationPolicy::restart;
  lab.declaration("web").policy.placement = PlacementRules{.allow = {"n1", "n2"}};
  lab.node_state("n1").maintenance = true;
  REQUIRE(std::get<StopVm>(vm_intents(lab).at(0)).cause == Cause::maintenance);
  lab.vm("big", {.memory = gib(62), .placement = {.allow = {"n2"}}});
  const std::vector<Body> intents = vm_intents(lab);
  REQUIRE(intents.size() == 1);
  lab.must(std::get<StartVm>(intents.front()));
  CHECK(vm_intents(lab).empty());
}

}  // namespace plan_vms_test
