#include "clusterd/engine/vm/health/repeated_pause.h"

#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace repeated_pause_test {

using namespace clusterd;
using namespace clusterd::test;

TEST_CASE("history: a guest that suspends itself in a loop cannot displace other events") {
  LoggedCluster lab;
  const auto report = [&](DomainState state) {
    lab.must(ReportVm{.vm = lab.web, .generation = lab.vm_state("web").generation, .state = state},
             n1);
    CHECK(lab.vm_state("web").holders.begin()->second.state == state);
  };
  for (int cycle = 0; cycle < 100; ++cycle) {
    report(DomainState::paused);
    report(DomainState::running);
  }
  CHECK(lab.events(EventKind::vm_running).size() == kRecordedPausesPerHour);
  const std::size_t alarms = lab.events(EventKind::alarm).size();
  CHECK(alarms > 0);
  CHECK(alarms <= kRecordedPausesPerHour);

  report(DomainState::paused_io_error);
  CHECK(lab.events(EventKind::alarm).size() == alarms + 1);
}

}  // namespace repeated_pause_test
