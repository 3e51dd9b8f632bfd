#include "clusterd/runtime/ring_monitor.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/status.h"
#include "clusterd/runtime/metrics_collector.h"
#include "clusterd/runtime/read_requests.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace ring_monitor_test {

namespace {

using namespace clusterd;
using namespace std::chrono_literals;

// The monitors of two daemons. web runs on the second node.
struct RingBench {
  const NodeId first{1};
  const NodeId second{2};
  ClusterState state = test::ClusterBuilder().node("n1").node("n2").vm("web", {.on = "n2"}).build();
  Instant now{1h};
  RingMonitor one{first, now};
  RingMonitor two{second, now};

  RingBench() {
    const ViewChanged view{{{first, 1}, {second, 1}}, {first, second}, {}, {}};
    one.on_view(view);
    two.on_view(view);
  }
  // Both daemons send their probes for this time. Only the selected ones receive them.
  void run(Duration span, bool to_one, bool to_two) {
    for (const Instant end = now + span; now < end;) {
      now += RingMonitor::kInterval;
      for (const NodeId sender : {first, second}) {
        const std::string probe = (sender == first ? one : two).probe(state, now);
        if (to_one) REQUIRE(one.on_message(sender, probe, now));
        if (to_two) REQUIRE(two.on_message(sender, probe, now));
      }
    }
  }
  [[nodiscard]] LocalView local() const {
    LocalView view{.in_view = true, .quorate = true, .active = true, .group = {first, second}};
    one.report(view, now);
    return view;
  }
  [[nodiscard]] StatusReport status() const {
    return report_current_status(state, local(), state.time, nullptr);
  }
  [[nodiscard]] bool delivers() const {
    return snapshot_of(state, local(), state.time, std::nullopt).ring_delivers;
  }
};

}  // namespace

TEST_CASE_METHOD(RingBench, "ring monitor: a ring that delivers raises no alarm") {
  run(10min, true, true);
  CHECK(delivers());
  CHECK(status().vms.at(0).state == VmStatus::running);
}

TEST_CASE("ring monitor: a link that is down raises an alarm, unless its node has no other") {
  RingSnapshot ring;
  ring.links = {{"n2", 0, true}, {"n2", 1, false}, {"n3", 0, false}, {"n3", 1, false}};
  CHECK(link_alarms(ring) == std::vector{notice::alarm_link_down("1", "n2")});
}

TEST_CASE_METHOD(RingBench, "ring monitor: without its own probes, the state is unknown") {
  run(RingMonitor::kTimeout, false, false);
  const StatusReport report = status();
  CHECK_FALSE(report.synced);
  CHECK(report.alarms.at(0) == notice::alarm_ring_stalled);
  CHECK(report.vms.at(0).state == VmStatus::unknown);
  CHECK(report.nodes.at(1).state == NodeStatus::unknown);
  CHECK_FALSE(delivers());
  ReserveWatch reserve;
  for (const ControlRequest& query :
       {ControlRequest(WhatIf{.drain = {"n2"}}), ControlRequest(CheckPlan{"shop"})}) {
    CHECK(serve_query(query, state, local(), state.time, reserve).code == ReplyCode::unavailable);
  }
  run(RingMonitor::kInterval, true, true);
  CHECK(delivers());
}

TEST_CASE_METHOD(RingBench, "ring monitor: a member that receives nothing is reported in time") {
  run(27s, true, false);
  const StatusReport report = status();
  CHECK(report.synced);
  CHECK(report.alarms.at(0) == notice::alarm_ring_unconfirmed("n2"));
  CHECK(report.vms.at(0).state == VmStatus::unknown);
  CHECK_FALSE(explain_vm(state, local(), "web", state.time)->nodes.at(1).fits);
  CHECK_FALSE(delivers());
  run(2 * RingMonitor::kInterval, true, true);
  CHECK(delivers());
}

TEST_CASE_METHOD(RingBench, "ring monitor: a backlog proves nothing and blames no member") {
  std::vector<std::string> backlog;
  for (int i = 0; i < 20; ++i) backlog.push_back(one.probe(state, now += RingMonitor::kInterval));
  REQUIRE(one.on_message(first, backlog.front(), now));
  CHECK(one.is_stalled(now));
  for (const std::string& probe : backlog) REQUIRE(one.on_message(first, probe, now));
  CHECK(delivers());
}

TEST_CASE_METHOD(RingBench, "ring monitor: probes are large unless a watchdog is armed") {
  CHECK(one.probe(state, now).size() > 9000);
  state.nodes.at(second).watchdog.emplace().armed = true;
  CHECK(one.probe(state, now).size() < 100);
  run(1min, true, true);
  CHECK(delivers());
}

TEST_CASE_METHOD(RingBench, "ring monitor: other messages and future probes are no proof") {
  now += RingMonitor::kTimeout;
  CHECK_FALSE(one.on_message(first, std::string(RingMonitor::kProbeSize, 'x'), now));
  CHECK_FALSE(one.on_message(first, "CLDP", now));
  CHECK(one.on_message(first, one.probe(state, now + 1h), now));
  CHECK(one.is_stalled(now));
}

}  // namespace ring_monitor_test
