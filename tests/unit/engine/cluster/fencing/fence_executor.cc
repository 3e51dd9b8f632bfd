#include "clusterd/engine/cluster/fencing/fence_executor.h"

#include "tests/support/component_bench.h"

namespace fence_executor_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// A fence of n3 is open.
struct FenceBench : ComponentBench {
  FenceExecutor executor;

  FenceBench() {
    cluster.node_state("n3").power = PowerOperation{kOp, PowerOpKind::fence, cluster.host("n3"),
                                                    self_boot(), self().incarnation};
  }
};

}  // namespace

TEST_CASE_METHOD(FenceBench, "fence executor: a fence waits until it is safe (R1, R20, R28)") {
  SECTION("a member has not applied it") {
    all_applied = false;
  }
  SECTION("a member has not synced its log") {
    all_durable = false;
  }
  SECTION("quorum is lost") {
    membership.quorum.quorate = false;
  }
  SECTION("the lease has expired") {
    is_lease_expired = true;
  }
  SECTION("the cluster is disarmed") {
    cluster.state().disarm.emplace();
  }
  executor.dispatch(*this);
  CHECK(effects().empty());
}

TEST_CASE_METHOD(FenceBench,
                 "fence executor: a level whose off is not trusted is tried last (R17)") {
  cluster.state().config.fence_devices["pdu"].agent = "fence_test";
  cluster.node_declaration("n3").fencing = {{"pdu"}, {"bmc-n3"}};
  executor.dispatch(*this);
  const auto levels = only<DispatchPower>().levels;
  CHECK(levels.at(0).at(0).name == "bmc-n3");
  CHECK(levels.at(1).at(0).name == "pdu");
}

TEST_CASE_METHOD(FenceBench,
                 "fence executor: success is reported after an acknowledged barrier (R17)") {
  executor.dispatch(*this);
  executor.on(*this, PowerOperationEnded{kOp, n3, Outcome::done});
  executor.report_results(*this);
  CHECK(none<Tick>());  // n3 is still in the ring
  CHECK(none<PowerOperationResult>());
  next_step(2s);
  executor.report_results(*this);
  cluster.state().position.index = LogIndex(2);
  executor.on_applied(*this, only<Tick>());
  all_applied = false;
  executor.report_results(*this);
  CHECK(none<PowerOperationResult>());
  all_applied = true;
  executor.report_results(*this);
  CHECK(only<PowerOperationResult>().outcome == Outcome::done);
}

TEST_CASE_METHOD(FenceBench,
                 "fence executor: a closed fence is cancelled and never runs again (S2)") {
  executor.dispatch(*this);
  const auto closed = std::exchange(cluster.node_state("n3").power, std::nullopt);
  executor.cancel_closed(*this);
  CHECK(only<CancelPower>().op == kOp);
  CHECK(executor.is_idle());

  next_step();
  cluster.node_state("n3").power = closed;  // an older state has reopened it
  executor.dispatch(*this);
  executor.report_results(*this);
  CHECK(none<DispatchPower>());
  CHECK(only<PowerOperationResult>().outcome == Outcome::unknown);
}

}  // namespace fence_executor_test
