#include "clusterd/engine/cluster/fencing/power_precheck.h"

#include "tests/support/component_bench.h"

namespace power_precheck_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// All links to n3 are down.
struct PrecheckBench : ComponentBench {
  PowerPrecheck precheck;

  PrecheckBench() { precheck.on(*this, PeersSilent{{n3}}); }
  // Lets the next query begin, and ends it with this status after `agent_time`.
  void device_reports(Power status, Duration agent_time = 0s) {
    next_step(1s);
    precheck.reconcile(*this);
    const OpId op = only<DispatchPower>().op;
    next_step(agent_time);
    CHECK(precheck.on(
        *this, PowerOperationEnded{op, n3, Outcome::done, {{"bmc-n3", status}}, {"bmc-n3"}}));
  }
};

}  // namespace

TEST_CASE_METHOD(PrecheckBench,
                 "power pre-check: two off results count once the node is lost (R18)") {
  device_reports(Power::off);
  device_reports(Power::off);
  precheck.reconcile(*this);
  CHECK(effects().empty());
  cluster.lose("n3");
  precheck.reconcile(*this);
  CHECK(only<FoundOff>().target == cluster.host("n3"));
}

TEST_CASE_METHOD(PrecheckBench, "power pre-check: a dedicated port halves the interval (R18)") {
  const bool is_dedicated = GENERATE(false, true);
  const Duration interval = GENERATE(499ms, 500ms);
  cluster.state().config.fence_devices.at("bmc-n3").dedicated_port = is_dedicated;
  device_reports(Power::off, 2s);
  precheck.reconcile(*this);
  const OpId op = only<DispatchPower>().op;
  next_step(interval);
  CHECK(precheck.on(
      *this, PowerOperationEnded{op, n3, Outcome::done, {{"bmc-n3", Power::off}}, {"bmc-n3"}}));
  cluster.lose("n3");
  precheck.reconcile(*this);
  CHECK(effects().empty() != (is_dedicated && interval == 500ms));
}

TEST_CASE_METHOD(PrecheckBench, "power pre-check: anything less does not replace fencing (R18)") {
  device_reports(Power::off, 2s);
  SECTION("there is only one result") {}
  SECTION("the device then reports on") {
    device_reports(Power::on);
  }
  SECTION("a query fails in between") {
    device_reports(Power::unknown);
    device_reports(Power::off);
  }
  SECTION("the second result comes too soon") {
    precheck.reconcile(*this);
    const OpId op = only<DispatchPower>().op;
    CHECK(precheck.on(
        *this, PowerOperationEnded{op, n3, Outcome::done, {{"bmc-n3", Power::off}}, {"bmc-n3"}}));
  }
  SECTION("the node was reachable afterwards") {
    device_reports(Power::off);
    precheck.on(*this, PeersSilent{});
    precheck.reconcile(*this);
    precheck.on(*this, PeersSilent{{n3}});
  }
  cluster.lose("n3");
  precheck.reconcile(*this);
  CHECK(none<FoundOff>());
}

}  // namespace power_precheck_test
