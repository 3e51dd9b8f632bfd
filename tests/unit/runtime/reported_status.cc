// The life of an acknowledgement, from its log entry to the status.
#include "clusterd/runtime/reported_status.h"

#include <algorithm>

#include "clusterd/notices/acknowledgements.h"
#include "clusterd/notices/alarm_fingerprint.h"
#include "clusterd/notices/status.h"
#include "tests/support/logged_cluster.h"

namespace clusterd::reported_status_test {
namespace {

constexpr Duration kHour = std::chrono::hours(1);

// The warning is one that a daemon raises by itself, so each node can have another extent.
struct WarnedCluster : test::LoggedCluster {
  static std::vector<Notice> warnings(const std::vector<std::string>& nodes) {
    std::vector<Notice> alarms;
    for (const std::string& name : nodes) alarms.push_back(notice::alarm_node_overloaded(name));
    return alarms;
  }
  StatusReport status(const std::vector<std::string>& nodes) {
    LocalView local;
    local.quorate = local.active = true;
    local.alarms = warnings(nodes);
    return reported_status(state(), local, now(), std::nullopt);
  }
  bool is_raised(const std::vector<std::string>& nodes) {
    return std::ranges::count(status(nodes).alarms, warnings(nodes).front()) != 0;
  }
  std::optional<Notice> acknowledge(const std::vector<std::string>& nodes, Duration period,
                                    const std::string& reason = "known") {
    const AlarmGroup group = group_alarms(warnings(nodes)).front();
    const AcknowledgeAlarm request{group.id, fingerprint_of(group).value(), reason, period};
    return deliver(AcknowledgeAlarmEntry{request, 1, "alice"}).rejection;
  }
};

TEST_CASE_METHOD(WarnedCluster, "acknowledgements: a warning is not raised until the period ends") {
  const std::size_t alarms = status({"n1"}).alarms.size();
  REQUIRE_FALSE(acknowledge({"n1"}, kHour));
  const StatusReport report = status({"n1"});
  CHECK(report.alarms.size() == alarms - 1);
  REQUIRE(report.acknowledged.size() == 1);
  CHECK(report.acknowledged[0].alarms == warnings({"n1"}));
  CHECK(report.acknowledged[0].record.by == "alice");
  CHECK(is_raised({"n1", "n2"}));
  CHECK(status({"n1", "n2"}).acknowledged.at(0).alarms.empty());
  wait(kHour - Duration(1));
  CHECK_FALSE(is_raised({"n1"}));
  wait(Duration(1));
  CHECK(is_raised({"n1"}));
  CHECK(status({"n1"}).acknowledged.empty());
}

TEST_CASE_METHOD(WarnedCluster,
                 "acknowledgements: those of one problem apply together, and end together") {
  REQUIRE_FALSE(acknowledge({"n1"}, 5 * kHour));
  REQUIRE_FALSE(acknowledge({"n2"}, kHour));
  CHECK_FALSE(is_raised({"n1"}));
  CHECK_FALSE(is_raised({"n2"}));
  CHECK(status({"n2"}).acknowledged.size() == 1);
  wait(kHour);
  CHECK(is_raised({"n1"}));
  REQUIRE_FALSE(acknowledge({"n1"}, kHour));
  const UnacknowledgeAlarmEntry removal{{"node_overloaded"}, 1};
  must(removal);
  CHECK(is_raised({"n1"}));
  CHECK(deliver(removal).rejection == notice::acknowledgement_missing);
}

TEST_CASE_METHOD(WarnedCluster, "acknowledgements: they need a reason, and are limited") {
  CHECK(acknowledge({"n1"}, kHour, " ") == notice::acknowledgement_needs_reason);
  for (std::size_t i = 0; i < Acknowledgement::kMaxCount; ++i) {
    REQUIRE_FALSE(acknowledge({"h" + std::to_string(i)}, kHour));
  }
  CHECK(acknowledge({"n1"}, kHour) == notice::acknowledgement_limit);
  CHECK_FALSE(acknowledge({"h0"}, kHour));
  wait(kHour);
  CHECK_FALSE(acknowledge({"n1"}, kHour));
  CHECK(state().acknowledgements.size() == 1);
}

}  // namespace
}  // namespace clusterd::reported_status_test
