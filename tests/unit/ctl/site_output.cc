#include "clusterd/base/rfc3339.h"
#include "clusterd/ctl/site/site_status.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/notices/render.h"
#include "tests/support/catch.h"
#include "tests/support/plan_records.h"

namespace site_output_test {

using namespace clusterd;
using namespace clusterd::ctl;
using namespace std::chrono_literals;

namespace {

const ClusterTime kNow{1'797'477'120'000};

// The other site is lost. The VM `fresh` has no recovery point.
StatusReport after_the_disaster() {
  test::ClusterBuilder cluster = test::ClusterBuilder().node("n1").vm("db").vm("web").vm("fresh");
  ClusterState& state = cluster.state();
  state.time = kNow;
  LocalView local = test::add_standby_plan(cluster, {{"db", 40s}, {"web", 90s}, {"fresh", 0s}});
  local.replication.erase(cluster.vm_id("fresh"));
  state.sites.plans.at("shop").vms.at(cluster.vm_id("fresh")).has_point = false;
  state.sites.peers.at("north").in_contact.clear();
  test::add_plan_test(state, SiteTestOutcome::failed);
  return report_current_status(state, local, kNow, nullptr);
}

std::string row_of(const std::string& text, const std::string& name) {
  const std::size_t begin = text.find("\n" + name + " ");
  REQUIRE(begin != text.npos);
  return text.substr(begin, text.find('\n', begin + 1) - begin);
}

}  // namespace

TEST_CASE("site output: every alarm precedes the tables, and every VM has a row") {
  const StatusReport status = after_the_disaster();
  const std::string text = format_disaster_recovery(status.disaster_recovery, false);
  INFO(text);
  const auto& plan = status.disaster_recovery.plans.at(0);
  const auto& site = status.disaster_recovery.sites.at(0);
  for (const auto& alarm : {site.reason, plan.reason, plan.test_reason}) {
    CHECK(text.find(render(alarm.value())) < text.find("\n\n"));
  }
  CHECK_THAT(row_of(text, "db"), Catch::Contains("late"));
  CHECK_THAT(row_of(text, "fresh"), Catch::Contains("missing"));
  CHECK_THAT(format_plan_summaries(status, false), Catch::Contains("0 of 3"));
}

TEST_CASE("site output: the data loss never names a point that the failover would not use") {
  const RecoveryPlanReport plan = after_the_disaster().disaster_recovery.plans.at(0);
  const auto ago = [](Duration age) { return Catch::Contains(format_time(kNow + -age)); };
  const std::string newest = format_data_loss(plan, std::nullopt);
  CHECK_THAT(row_of(newest, "db"), ago(40s) && Catch::Contains("40 s"));
  CHECK_THAT(row_of(newest, "fresh"), Catch::Contains("none"));
  const std::string earlier = format_data_loss(plan, kNow + Duration(-60s));
  CHECK_THAT(row_of(earlier, "db"), ago(60s) && Catch::Contains("60 s"));
  CHECK_THAT(row_of(earlier, "web"), ago(90s));
  CHECK_THAT(row_of(format_data_loss(plan, kNow + Duration(-1h)), "db"), Catch::Contains("none"));
}

}  // namespace site_output_test
