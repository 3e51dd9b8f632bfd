#include "clusterd/engine/coordinator.h"
#include "clusterd/engine/log/plan.h"
#include "tests/support/component_bench.h"

namespace pacing_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

// A coordinator with 90 small VMs to start, and one start slot on each of three nodes.
struct Backlog : ComponentBench {
  Coordinator planner;
  std::vector<StartVm> first;
  ClusterPlan planned;

  Backlog() {
    cluster.state().config.cluster.parallel_starts_per_node = 1;
    for (std::uint32_t i = 0; i < 90; ++i) add("vm" + std::to_string(i), 100 + i);
    planned = plan(state(), state().time);
    first = step();
    REQUIRE(first.size() == 3);
  }

  VmId add(const std::string& name, std::uint32_t priority) {
    return cluster.vm(name, {.memory = gib(1), .vcpus = 0, .priority = priority}).vm_id(name);
  }
  std::vector<StartVm> step(Duration elapsed = 0ms) {
    next_step(elapsed);
    planner.plan(*this, LoadMonitor());
    return all<StartVm>();
  }
  void deliver(const Body& body, NodeId from = n1) {
    cluster.must(body, from);
    proposal_delivered(body);
    planner.on_applied(body);
  }
  void finish(const StartVm& start) {
    const OpId op = state().vms.at(start.vm).operation.value().id;
    deliver(VmOperationResult{op, start.vm, Outcome::done, DomainState::running}, start.on.node);
  }
  void run(const StartVm& start) {
    deliver(start);
    finish(start);
  }
  // Returns the VMs that the first plan has queued on the node.
  std::vector<VmId> queued_on(NodeId node) const {
    std::vector<VmId> vms;
    for (const StartVm& start : planned.queued) {
      if (start.on.node == node) vms.push_back(start.vm);
    }
    return vms;
  }
};

TEST_CASE_METHOD(ComponentBench, "pacing: a small cluster plans after every entry") {
  for (int i = 0; i < 30; ++i) cluster.vm("vm" + std::to_string(i));
  CHECK(plan(state(), state().time).pause == 0ms);
}

TEST_CASE_METHOD(Backlog, "pacing: one plan starts all VMs, in its order and within the limit") {
  const VmId late = add("late", 1000);
  for (StartVm start : first) deliver(start);
  CHECK(step().empty());
  for (StartVm start : first) {
    for (const VmId& expected : queued_on(start.on.node)) {
      finish(start);
      const std::vector<StartVm> next = step();
      REQUIRE(next.size() == 1);
      REQUIRE(next.front().vm == expected);
      REQUIRE(step().empty());  // the proposal has the slot already
      deliver(start = next.front());
    }
  }
  CHECK(planned.queued.size() == 87);
  CHECK(state().vms.at(late).holders.empty());  // a second plan would have started it first
}

TEST_CASE_METHOD(Backlog, "pacing: a more important VM waits at most for the pause") {
  for (const StartVm& start : first) run(start);
  const VmId late = add("late", 1000);
  SECTION("the pause ends") {
    CHECK(step(planned.pause).at(0).vm == late);
  }
  SECTION("the view changes") {
    planner.on_applied(CommitView{});
    CHECK(step().at(0).vm == late);
  }
  SECTION("a migration takes capacity") {
    planner.on_applied(MigrateVm{});
    CHECK(step().at(0).vm == late);
  }
  SECTION("an operator gives a command") {
    planner.on_applied(VmCommandEntry{});
    CHECK(step().at(0).vm == late);
  }
}

TEST_CASE_METHOD(Backlog, "pacing: a queued start that is no longer due is skipped") {
  const NodeId node = first.front().on.node;
  const std::vector<VmId> queue = queued_on(node);
  VmState& vm = cluster.state().vms.at(queue.at(0));
  SECTION("it should not run") {
    vm.guest_off = true;
  }
  SECTION("it has a back-off") {
    vm.failures.next_try = state().time + 1min;
  }
  SECTION("the node has a definition with its name") {
    cluster.state().nodes.at(node).facts.stray_definitions[queue.at(0)];
  }
  run(first.front());
  const std::vector<StartVm> next = step();
  REQUIRE(next.size() == 1);
  CHECK(next.front().vm == queue.at(1));
}

TEST_CASE_METHOD(Backlog, "pacing: the next plan waits briefly for proposed starts") {
  run(first.front());
  CHECK(step(planned.pause).empty());
  CHECK_FALSE(step(1s).empty());
}

}  // namespace pacing_test
