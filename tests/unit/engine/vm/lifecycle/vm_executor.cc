#include "clusterd/engine/vm/lifecycle/vm_executor.h"

#include "clusterd/notices/vm.h"
#include "tests/support/component_bench.h"

namespace vm_executor_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// A start of web is open.
struct StartBench : ComponentBench {
  DomainCache domains;
  HealthMonitor health{domains};
  FirmwareTracker firmware;
  VmExecutor executor{domains, health, firmware};

  StartBench() { open_operation(VmOpKind::start); }
  VmOperationResult reported() {
    next_step();
    executor.report_results(*this);
    return only<VmOperationResult>();
  }
  void end_as_unknown() {
    executor.dispatch(*this);
    executor.on(*this, VmOperationEnded{kOp, web, Outcome::unknown});
    executor.resolve_unknown(*this);
  }
};

}  // namespace

TEST_CASE_METHOD(StartBench, "VM executor: a start waits until it is safe (R1, R8, R20)") {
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
  SECTION("the view is restricted") {
    cluster.state().view.authority = Authority::restricted;
  }
  SECTION("it is for another boot") {
    web_state().operation->executor.boot = another_boot();
  }
  executor.dispatch(*this);
  CHECK(effects().empty());
}

TEST_CASE_METHOD(StartBench,
                 "VM executor: a start that may be unsafe is revoked instead (S2, R23)") {
  NoticeCode reason = notice::operation_begun_earlier;
  SECTION("it was for an earlier daemon") {
    web_state().operation->executor_incarnation = Incarnation(9);
  }
  SECTION("an older state has reopened it") {
    executor.dispatch(*this);
    CHECK(only<DispatchStart>().op == kOp);
    web_state().operation.reset();
    executor.report_results(*this);
    open_operation(VmOpKind::start);
    next_step();
  }
  SECTION("another node holds the VM") {
    cluster.run("web", "n2");
    reason = notice::start_found_other_holder;
  }
  SECTION("the VM is on hold") {
    web_state().hold = Hold{};
    reason = notice::start_prevented_by_hold;
  }
  executor.dispatch(*this);
  CHECK(none<DispatchStart>());
  CHECK(executor.on(*this, reply_to<RevokeAndQuery>(DomainState::absent)));
  const VmOperationResult result = reported();
  CHECK(result.outcome == Outcome::failed_without_effect);
  CHECK(result.reason == reason);
}

TEST_CASE_METHOD(StartBench, "VM executor: an unknown outcome is queried with a growing delay") {
  end_as_unknown();
  CHECK(only<VmOperationResult>().outcome == Outcome::unknown);
  for (const Duration delay : {1s, 2s, 4s}) {
    CHECK(executor.on(*this, reply_to<RevokeAndQuery>(std::nullopt)));
    next_step(delay - 1ms);
    executor.report_results(*this);
    executor.resolve_unknown(*this);
    CHECK(effects().empty());
    next_step(1ms);
    executor.resolve_unknown(*this);
  }
  CHECK(executor.on(*this, reply_to<RevokeAndQuery>(DomainState::running)));
  CHECK(reported().outcome == Outcome::done);
}

TEST_CASE_METHOD(StartBench,
                 "VM executor: a query that times out does not replace a final result") {
  end_as_unknown();
  executor.on(*this, VmOperationEnded{kOp, web, Outcome::done, DomainState::running});
  CHECK(executor.on(*this, reply_to<RevokeAndQuery>(std::nullopt)));
  CHECK(reported().outcome == Outcome::done);
}

}  // namespace vm_executor_test
