// The two bounds of self-fencing (R20), and the settings that they reject.
#include "clusterd/model/cluster/watchdog_timing.h"

#include "clusterd/model/config/check.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/watchdog.h"
#include "tests/support/catch.h"

namespace watchdog_timing_test {

using namespace clusterd;
using std::chrono::seconds;

namespace {

Configuration three_nodes(WatchdogSettings watchdog) {
  Configuration config;
  config.cluster.on_quorum_loss = OnQuorumLoss::self_fence;
  config.cluster.watchdog = watchdog;
  for (const char* name : {"n1", "n2", "n3"}) config.nodes[name];
  return config;
}

bool reports(const Configuration& config, NoticeCode code) {
  return std::ranges::any_of(check(config), [&](const Finding& f) { return f.notice == code; });
}

}  // namespace

TEST_CASE("watchdog timing: a lease of 5 s and a timeout of 3 s need a wait of 18.1 s") {
  CHECK(shortest_wait(seconds(5), seconds(3)) == Duration(18100));
  CHECK(wait_formula(seconds(5), seconds(3)) ==
        notice::watchdog_wait_formula(seconds(5), seconds(3), seconds(1), Duration(18100)));
  CHECK(hardware_timeout({.lease = seconds(5)}) == seconds(2));
  CHECK(hardware_timeout({}) == seconds(5));
  CHECK(latest_reset({.lease = seconds(5), .timeout = seconds(3)}) == seconds(11));
  // Corosync's token timeout is 1 s and its consensus timeout 1.2 s.
  CHECK(shortest_lease(Duration(2200)) < seconds(5));
  CHECK(shortest_lease(Duration(2200)) > Duration(4500));
}

TEST_CASE("watchdog timing: the shortest lease covers two of its own ping intervals") {
  for (std::int64_t ring = 0; ring < 60000; ring += 777) {
    const Duration lease = shortest_lease(Duration(ring));
    CHECK(lease >= 2 * ping_interval(lease) + Duration(ring + 1500));
  }
}

TEST_CASE("watchdog timing: unsafe settings are rejected") {
  CHECK(check(three_nodes({})).empty());
  CHECK(check(three_nodes({.lease = seconds(5), .wait = Duration(14100)})).empty());
  const auto findings = check(three_nodes({.lease = seconds(5), .wait = seconds(14)}));
  REQUIRE(findings.size() == 1);
  CHECK(findings[0].path == "cluster.fencing.watchdog.wait");
  CHECK(findings[0].notice ==
        notice::config_wait_too_short(seconds(14), wait_formula(seconds(5), seconds(2))));
  CHECK(reports(three_nodes({.lease = seconds(1)}), notice::config_lease_too_short));
  Configuration two = three_nodes({});
  two.nodes.erase("n3");
  CHECK(reports(two, notice::config_self_fence_two_nodes));
  Configuration unused = three_nodes({.lease = seconds(5)});
  unused.cluster.on_quorum_loss = OnQuorumLoss::freeze;
  CHECK(reports(unused, notice::config_watchdog_unused));
}

}  // namespace watchdog_timing_test
