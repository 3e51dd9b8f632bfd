#include "clusterd/daemon/monitors/libvirt_watch.h"

#include <optional>
#include <string>
#include <vector>

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/manual_loop.h"

namespace libvirt_watch_test {

using namespace clusterd;
using node_daemon::LibvirtWatch;

struct Bench {
  void next_second() {
    const auto expired = std::move(loop.timers.at(Duration(1000)));
    loop.timers.clear();
    expired();
  }

  ClusterState state = test::ClusterBuilder().node("n1").build();
  Result<std::optional<pid_t>> outcome = std::optional<pid_t>();
  int attempts = 0;
  std::vector<std::string> warnings;
  test::ManualLoop loop;
  LibvirtWatch watch{loop,
                     {[this]() -> const ClusterState& { return state; },
                      [this] {
                        ++attempts;
                        return outcome;
                      },
                      [this](const std::string& line) { warnings.push_back(line); }}};
};

TEST_CASE("libvirt watch: a hung daemon is killed by default, and the log has its pid") {
  Bench bench;
  bench.next_second();
  CHECK(bench.attempts == 2);
  CHECK(bench.warnings.empty());
  bench.outcome = std::optional<pid_t>(4711);
  bench.next_second();
  REQUIRE(bench.warnings.size() == 1);
  CHECK_THAT(bench.warnings[0], Catch::Contains("4711"));
}

TEST_CASE("libvirt watch: a failed kill is logged, and the watch continues") {
  Bench bench;
  bench.outcome = Error{"no such process"};
  bench.next_second();
  bench.next_second();
  REQUIRE(bench.warnings.size() == 2);
  CHECK_THAT(bench.warnings[0], Catch::Contains("no such process"));
}

TEST_CASE("libvirt watch: nothing is killed while the cluster does not allow it") {
  Bench bench;
  const ClusterState allowed = bench.state;
  SECTION("it is disarmed") {
    bench.state.disarm.emplace();
  }
  SECTION("the setting forbids it") {
    bench.state.config.cluster.conditions.restart_libvirt = false;
  }
  SECTION("the node has no configuration yet") {
    bench.state = {};
  }
  bench.attempts = 0;
  bench.next_second();
  CHECK(bench.attempts == 0);
  bench.state = allowed;
  bench.next_second();
  CHECK(bench.attempts == 1);
}

}  // namespace libvirt_watch_test
