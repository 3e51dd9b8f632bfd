#include "clusterd/engine/placement/balance/load_monitor.h"

#include "tests/support/catch.h"
#include "tests/support/component_bench.h"

namespace load_monitor_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;

struct LoadBench : ComponentBench {
  // Takes samples in which web uses `cpus` processors, and tasks wait all the time if it uses any.
  void sample(std::size_t count, int cpus) {
    for (std::size_t i = 0; i < count; ++i) {
      next_step(kLoadInterval);
      counters.at += kLoadInterval;
      if (cpus > 0) counters.cpu_stall += kLoadInterval;
      counters.domains[web] = {counters.domains[web].cpu + kLoadInterval * cpus, 700};
      monitor.on(*this, counters);
    }
  }
  MeasuredUse shared() const { return only<ShareLoad>().vms.at(web); }

  LoadMonitor monitor;
  LoadSampled counters;
};

TEST_CASE_METHOD(LoadBench, "load monitor: a new daemon shares nothing until it knows the median") {
  sample(8, 2);
  CHECK(none<ShareLoad>());
  sample(1, 2);
  CHECK(shared() == MeasuredUse{2000, 700});
}

TEST_CASE_METHOD(LoadBench, "load monitor: a spike has no effect, but a lasting load has") {
  sample(kLoadSamples, 0);
  sample(7, 64);
  CHECK(shared().cpu == 0);
  CHECK(only<ShareLoad>().pressure.cpu == 0);
  sample(1, 64);
  CHECK(shared().cpu == 64000);
  CHECK(only<ShareLoad>().pressure.cpu == kWholeShare);
  sample(1, 0);
  CHECK(only<ShareLoad>().pressure.cpu == 0);
}

TEST_CASE_METHOD(LoadBench, "load monitor: a counter that starts again is not a load") {
  sample(kLoadSamples, -1);
  CHECK(shared().cpu == 0);
}

TEST_CASE_METHOD(LoadBench, "load monitor: a VM brings its load along from its previous node") {
  sample(kLoadSamples, 0);
  counters.at += kLoadInterval;
  counters.domains.clear();
  monitor.on(*this, counters);
  monitor.on(*this, NodeId(2), ShareLoad{{}, {}, {{web, {3000, 900}}}});
  sample(1, 0);
  CHECK(shared() == MeasuredUse{3000, 900});
}

TEST_CASE_METHOD(LoadBench, "load monitor: a short stabilization window shortens the interval") {
  monitor.reconcile(*this);
  CHECK(none<SetLoadInterval>());
  cluster.state().config.cluster.balance.stabilization_window = Duration(60000);
  monitor.reconcile(*this);
  monitor.reconcile(*this);
  CHECK(only<SetLoadInterval>().interval == Duration(3000));
}

}  // namespace
}  // namespace load_monitor_test
