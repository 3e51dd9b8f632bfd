#include "clusterd/ctl/cluster/failover.h"

#include "clusterd/ctl/cluster/failover_costs.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/notices/core.h"
#include "tests/support/catch.h"

namespace failover_test {

using namespace clusterd::ctl;
using namespace clusterd;

namespace {

constexpr Duration kDetection{5100};

// n1 was lost with two VMs, which started one after the other.
FailoverReport recovered() {
  const Json list = Json::parse(R"({"detection_ms": null, "failovers": [
      {"id": 12, "epoch": 3, "ring_at": "1970-01-01T00:16:40.000Z", "ring_at_ms": 1000000,
       "coordinator": "n2", "done": true, "detection_ms": null,
       "lost": [{"node": "n1", "fenced_ms": 7000, "confirmation": {"message": "CONFIRMATION"},
                 "found_off_ms": null, "cut_off": null}],
       "vms": [{"vm": "a", "from": "n1", "to": "n4", "planned_ms": 7010, "active_ms": 9000,
                "create_returned_ms": 9000, "agent_ms": null, "room_migrations": 0,
                "state": "unchecked", "healthy_ms": null},
               {"vm": "b", "from": "n1", "to": "n4", "planned_ms": 9010, "active_ms": 12000,
                "create_returned_ms": 12000, "agent_ms": null, "room_migrations": 0,
                "state": "unchecked", "healthy_ms": null}],
       "phases_ms": {"ring": 0, "view_installed": 12, "fenced": 7000, "planned": 9010,
                     "first_active": 9000, "last_active": 12000, "create_returned": 12000,
                     "agents": null, "healthy": null}}]})");
  return read_report<FailoverList>(list).failovers.at(0);
}

// n1 is not confirmed dead, and no VM was started.
FailoverReport unconfirmed(bool done) {
  const RecoveryState state = done ? RecoveryState::unchecked : RecoveryState::down;
  return {.ring = recovered().ring,
          .done = done,
          .lost = {{.node = "n1"}},
          .vms = {{.vm = "a", .from = "n1", .state = state},
                  {.vm = "b", .from = "n1", .state = state}}};
}

Json fencing_config() {
  return Json::parse(R"({"nodes": {"n1": {"fencing": [["bmc-n1"]]}},
                         "fence_devices": {"bmc-n1": {"options": {"power_wait": "5"}}}})");
}

NamedEvent event_at(std::int64_t ms, EventKind kind, const char* message) {
  return {
      .event = {.at = ClusterTime{ms}, .kind = kind, .notice = notice::external_message(message)}};
}

std::string plain_text(const FailoverReport& record, bool verbose = false) {
  return format_failover(record, kDetection, fencing_config(), verbose);
}

std::string markdown_text(const FailoverReport& record,
                          const std::vector<NamedEvent>& events = {}) {
  return format_failover_report(record, kDetection, fencing_config(), events);
}

}  // namespace

TEST_CASE("failover: the phases add up to the downtime, and each alternative shortens it") {
  const FailoverCosts costs = analyze_failover(recovered(), kDetection, fencing_config());
  CHECK(costs.downtime == Duration(17100));
  Duration sum{0};
  for (const auto& phase : costs.phases) sum += phase.duration;
  CHECK(sum == costs.downtime);
  REQUIRE(costs.alternatives.size() == 4);
  CHECK(costs.alternatives[0].downtime.count() == 17100 - 2900);  // a token of 1 s
  CHECK(costs.alternatives[1].downtime.count() == 17100 - 6988);  // confirmed with the new view
  CHECK(costs.alternatives[2].downtime.count() == 17100 - 5000);  // no power_wait
  CHECK(costs.alternatives[3].downtime.count() == 17100 - 2000);  // b starts together with a
}

TEST_CASE("failover: the power pre-check is no alternative for a node that was only isolated") {
  FailoverReport record = recovered();
  record.lost[0].cut_off = notice::external_message("HEARTBEAT");
  CHECK(analyze_failover(record, kDetection, fencing_config()).alternatives.size() == 3);
  CHECK_THAT(plain_text(record), Catch::Contains("HEARTBEAT"));
}

TEST_CASE("failover: there are no alternatives while VMs are down or the token is unknown") {
  CHECK(analyze_failover(unconfirmed(false), kDetection, fencing_config()).alternatives.empty());
  CHECK(analyze_failover(recovered(), Duration(0), fencing_config()).alternatives.empty());
}

TEST_CASE("failover: the text and the Markdown report show the same confirmation and durations") {
  const FailoverCosts costs = analyze_failover(recovered(), kDetection, fencing_config());
  const std::string confirmation = format_lost_node(recovered().lost.at(0), true);
  CHECK_THAT(confirmation, Catch::Contains(" 7 s ") && Catch::Contains("CONFIRMATION"));
  CHECK_THAT(plain_text(recovered(), true), Catch::Contains(confirmation) &&
                                                Catch::Contains(phase_table(costs).str()) &&
                                                Catch::Contains(alternative_table(costs).str()));
  CHECK_THAT(markdown_text(recovered()), Catch::Contains(confirmation) &&
                                             Catch::Contains(phase_table(costs).markdown()) &&
                                             Catch::Contains(" | 12.1 s |\n"));
}

TEST_CASE("failover: the normal text has only the table of VMs, and no internal names") {
  const std::string text = plain_text(recovered());
  CHECK(text.find("\n\n") == text.rfind("\n\n"));
  CHECK_THAT(text, Catch::Contains("14.1 s ") && Catch::Contains("17.1 s "));
  for (const char* internal : {"view_installed", "n2"}) {
    CHECK_THAT(text, !Catch::Contains(internal));
    CHECK_THAT(plain_text(recovered(), true), Catch::Contains(internal));
  }
}

TEST_CASE("failover: the output shows whether a node was found off before or after the new ring") {
  FailoverReport record = recovered();
  record.lost[0].found_off = Duration(-800);
  CHECK_THAT(plain_text(record), Catch::Contains(" 0.8 s before "));
  record.lost[0].found_off = Duration(300);
  CHECK_THAT(plain_text(record), Catch::Contains(" 0.3 s after "));
}

TEST_CASE("failover: the report of an unfinished failover includes all later events") {
  const std::vector<NamedEvent> events = {
      event_at(1'090'000, EventKind::fence_failed, "FENCE FAILED")};
  CHECK_THAT(markdown_text(unconfirmed(false), events),
             Catch::Contains(format_lost_node(unconfirmed(false).lost.at(0), false)) &&
                 Catch::Contains("| a | n1 | - | still down | not yet |\n") &&
                 Catch::Contains("- 90 s: FENCE FAILED\n"));
}

TEST_CASE("failover: the report ends when the node rejoins without having been confirmed dead") {
  const std::vector<NamedEvent> events = {event_at(1'004'000, EventKind::node_joined, "JOINED"),
                                          event_at(1'004'100, EventKind::failover_done, "FINISHED"),
                                          event_at(1'900'000, EventKind::command, "UNRELATED")};
  const FailoverReport::Node lost = unconfirmed(true).lost.at(0);
  const std::string rejoined = format_lost_node(lost, true);
  CHECK(rejoined != format_lost_node(lost, false));
  CHECK_THAT(markdown_text(unconfirmed(true), events),
             Catch::Contains("0 of 2 VMs") && Catch::Contains(rejoined) &&
                 Catch::Contains("- 4 s: JOINED\n") && !Catch::Contains("UNRELATED"));
  CHECK_THAT(plain_text(unconfirmed(true)), Catch::Contains(rejoined));
}

TEST_CASE("failover: each VM has the time of its answer, and a silent one extends the report") {
  FailoverReport record = recovered();
  record.vms[0].state = RecoveryState::healthy;
  record.vms[0].healthy = Duration(30'000);
  record.vms[1].state = RecoveryState::not_healthy;
  CHECK_THAT(plain_text(record), Catch::Contains("1 of 2 VMs") && Catch::Contains(" 35.1 s\n"));
  CHECK_THAT(markdown_text(record, {event_at(1'900'000, EventKind::alarm, "LATER")}),
             Catch::Contains("| a | n1 | n4 | 14.1 s | 35.1 s |\n") &&
                 Catch::Contains("| b | n1 | n4 | 17.1 s | not healthy |\n") &&
                 Catch::Contains("LATER"));
}

TEST_CASE("history: a line has the time in the format of --since, and the user of a command") {
  HistoryEvent event = event_at(1, EventKind::command, "node drain n1").event;
  CHECK(format_event_line(event) == "1970-01-01T00:00:00.001Z  node drain n1\n");
  event.by = "alice on n2";
  CHECK(format_event_line(event) == "1970-01-01T00:00:00.001Z  node drain n1 (alice on n2)\n");
}

TEST_CASE("history: a new membership is listed only on request, and a lost node always") {
  const HistoryEvent membership = event_at(1, EventKind::view_installed, "").event;
  CHECK_FALSE(is_event_listed(membership, false));
  CHECK(is_event_listed(membership, true));
  CHECK(is_event_listed(event_at(1, EventKind::node_lost, "").event, false));
}

}  // namespace failover_test
