#include "clusterd/engine/kernel/calendar_monitor.h"

#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/notices/calendar.h"
#include "tests/support/component_bench.h"

namespace calendar_monitor_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct CalendarBench : ComponentBench {
  CalendarMonitor monitor;

  void set_clock(const char* node, Duration ahead) {
    cluster.node_state(node).checks.calendar.clock_offset_ms = ahead.count();
  }
  [[nodiscard]] std::vector<Notice> alarms() const {
    std::vector<Notice> found;
    report_calendar_alarms(state(), state().time, found);
    return found;
  }
};

}  // namespace

TEST_CASE_METHOD(CalendarBench, "calendar: only a clock that has moved is logged") {
  monitor.on(WallClockRead{cluster_now() + 2s, now()});
  monitor.on(CertificatesRead{});
  monitor.reconcile(*this);
  CHECK(none<ReportCalendar>());
  monitor.on(WallClockRead{cluster_now() + -1min, now()});
  monitor.reconcile(*this);
  CHECK(only<ReportCalendar>().clock_offset_ms == -60'000);
}

TEST_CASE_METHOD(CalendarBench, "calendar: events are dated by the clocks after their correction") {
  const ClusterTime time = state().time;
  ClusterState ahead = state();
  ahead.time = time + std::chrono::days(400);
  for (auto& [id, node] : ahead.nodes) {
    node.checks.calendar.clock_offset_ms = (time - ahead.time).count();
  }
  const HistoryEvent& event = record(ahead, EventKind::alarm, std::nullopt, std::nullopt, {});
  CHECK(event.at == ahead.time);
  CHECK(event.dated().at == time);
}

TEST_CASE_METHOD(CalendarBench, "calendar: only dates from clocks that were ahead are corrected") {
  ClusterState copy = state();
  const auto add_event = [&] {
    return record(copy, EventKind::alarm, std::nullopt, std::nullopt, {}).sequence;
  };
  const auto set_clocks = [&](Duration offset) {
    for (const auto& [id, member] : state().view.voters) {
      Message message;
      message.epoch = copy.position.epoch;
      message.incarnation = member.incarnation;
      message.stamp = copy.time;
      message.body = ReportCalendar{offset.count(), {}};
      REQUIRE_FALSE(apply(copy, {id, message, Digest(1)}).rejection);
    }
  };
  const ClusterTime time = copy.time;
  const std::uint64_t before = add_event();
  copy.time = time + std::chrono::days(400) + 1h;  // a cold start, one hour later
  const std::uint64_t ahead = add_event();
  // The second step is that of clocks whose batteries have failed.
  for (const int days : {-400, -4000}) {
    set_clocks(std::chrono::days(days));
    CHECK(copy.history[before].date() == time);
    CHECK(copy.history[ahead].date() == time + 1h);
  }
}

TEST_CASE_METHOD(CalendarBench, "calendar: the majority of the clocks gives the date") {
  set_clock("n1", 3h);
  CHECK(calendar_offset(state()) == 0h);
  CHECK(alarms() == std::vector{notice::alarm_clock_differs("n1", Duration(3h))});
  set_clock("n2", 3h);
  CHECK(calendar_offset(state()) == 3h);
  CHECK(alarms() == std::vector{notice::alarm_clock_differs("n3", Duration(3h))});
  cluster.lose("n2");
  CHECK(calendar_offset(state()) == 0h);
}

TEST_CASE_METHOD(CalendarBench, "calendar: a certificate expires by the wall clocks") {
  const ClusterTime expires = state().time + 1h;
  cluster.node_state("n2").checks.calendar.expiring = {{"/ca.pem", expires}};
  CHECK(alarms() == std::vector{notice::alarm_certificate_expires("n2", "/ca.pem", expires)});
  for (const char* node : {"n1", "n2", "n3"}) set_clock(node, 2h);
  CHECK(alarms() == std::vector{notice::alarm_certificate_expired("n2", "/ca.pem", expires)});
}

TEST_CASE_METHOD(CalendarBench, "calendar: an unreadable certificate raises an alarm") {
  auto& expiring = cluster.node_state("n2").checks.calendar.expiring;
  expiring["/ca.pem"] = std::nullopt;
  CHECK(alarms() == std::vector{notice::alarm_certificate_unreadable("n2", "/ca.pem")});
  expiring.clear();
  CHECK(alarms().empty());
}

}  // namespace calendar_monitor_test
