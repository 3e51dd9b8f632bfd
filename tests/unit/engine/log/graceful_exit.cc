#include "clusterd/engine/log/graceful_exit.h"

#include "clusterd/engine/vm/lifecycle/vm_executor.h"
#include "clusterd/notices/replica.h"
#include "tests/support/component_bench.h"

namespace graceful_exit_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// The daemon has received SIGTERM.
struct ExitBench : ComponentBench {
  DomainCache domains;
  HealthMonitor health{domains};
  FirmwareTracker firmware;
  VmExecutor executor{domains, health, firmware};
  GracefulExit::Obligations obligations{executor};
  GracefulExit graceful;

  ExitBench() { graceful.on(*this, StopRequested{}); }
};

}  // namespace

TEST_CASE_METHOD(ExitBench,
                 "graceful exit: the daemon exits when its Leave entry is stable (R22)") {
  graceful.reconcile(*this, obligations);
  cluster.node_state("n1").clean_shutdown = CleanShutdown{only<Leave>().boot};
  all_applied = false;
  graceful.reconcile(*this, obligations);
  CHECK(none<Exit>());
  all_applied = true;
  graceful.reconcile(*this, obligations);
  CHECK(only<Exit>().reason == notice::exit_stopped);
}

TEST_CASE_METHOD(ExitBench,
                 "graceful exit: a daemon with unfinished work exits without Leave (R22)") {
  SECTION("a start") {
    executor.begin(*this, web, open_operation(VmOpKind::start));
  }
  SECTION("a fence") {
    obligations.fencing = true;
  }
  SECTION("an open watchdog") {
    obligations.watchdog_open = true;
  }
  SECTION("the inventory") {
    cluster.state().view.voters.at(n1).inventory_done = false;
  }
  SECTION("a fence, while another watchdog may need the Leave entry") {
    obligations.fencing = true;
    cluster.node_state("n2").watchdog = WatchdogStatus{cluster.host("n2").boot, true};
    next_step(5s);
  }
  graceful.reconcile(*this, obligations);
  CHECK(effects().empty());
  next_step(obligations.watchdog_open || cluster.node_state("n2").watchdog ? 12s : 5s);
  graceful.reconcile(*this, obligations);
  CHECK(only<Exit>().code == 0);
  CHECK(none<Leave>());
}

}  // namespace graceful_exit_test
