// The console calls a VM recovered only if its guest has answered, and its timelines are bounded.
#include "clusterd/codec/json_report.h"
#include "clusterd/web/view.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace view_failovers_test {

using namespace clusterd;

namespace {

// Returns the view of a failover after which `app` was healthy, and `db` has this state.
web::Json failover_with(RecoveryState db) {
  test::ClusterBuilder cluster;
  ClusterState state = cluster.node("n1").vm("app").vm("db").build();
  FailoverRecord& record = state.failovers[1];
  record.ring = record.view_installed = state.time + Duration(-300'000);
  record.done = true;
  for (const auto& [id, vm] : state.vms) {
    record.names[id] = vm.name;
    VmRecovery& recovery = record.vms[id];
    recovery.active = record.ring + Duration(2000);
    recovery.guest = {vm.name == "db" ? db : RecoveryState::healthy, state.time};
    if (recovery.guest.state == RecoveryState::healthy) {
      recovery.guest.healthy = record.ring + Duration(20'000);
    }
  }
  const FailoverList list = report_failovers(state, std::nullopt, Duration(5000));
  return web::failovers_view(list, state.time, 1).at(0);
}

// Returns a failover in which n1 was fenced after 1 s, and `count` VMs were active after 2 s.
FailoverReport recovery_of(int count) {
  FailoverReport record;
  record.lost.emplace_back();
  record.lost.back().node = "n1";
  record.lost.back().fenced = Duration(1000);
  record.vms.resize(static_cast<std::size_t>(count));
  for (FailoverReport::Vm& vm : record.vms) {
    vm.vm = "vm" + std::to_string(--count);
    vm.planned = Duration(1000);
    vm.active = Duration(2000);
    vm.state = RecoveryState::unchecked;
  }
  return record;
}

web::Json view_after(const FailoverReport& record, Duration age) {
  return web::failovers_view(FailoverList{{record}}, record.ring + age, 1).at(0);
}

}  // namespace

TEST_CASE("web: a failover is recovered only if every guest has answered") {
  const web::Json recovered = failover_with(RecoveryState::healthy);
  CHECK(recovered.at("code") == "recovered");
  CHECK_THAT(recovered.at("headline").get<std::string>(), Catch::Contains(" 25 s"));
  CHECK(failover_with(RecoveryState::unchecked).at("code") == "unchecked");
  CHECK(failover_with(RecoveryState::unrecorded).at("code") == "unchecked");
  CHECK(failover_with(RecoveryState::stopped).at("code") == "incomplete");
  const web::Json silent = failover_with(RecoveryState::booting);
  CHECK(silent.at("code") == "incomplete");
  CHECK_THAT(silent.at("guests").get<std::string>(), Catch::Matches("1 of 2 .* db .* app .* 25 s"));
}

TEST_CASE("web: the timeline of a failover does not grow with a VM that is not recovered") {
  using std::chrono::hours;
  using std::chrono::seconds;
  FailoverReport record = recovery_of(2);
  const web::Json complete = view_after(record, hours(1)).at("ticks");
  FailoverReport::Vm& vm = record.vms.back();
  vm.active.reset();
  vm.state = GENERATE(RecoveryState::down, RecoveryState::stopped, RecoveryState::lost_again);
  const bool has_node = GENERATE(false, true);
  if (!has_node) vm.planned.reset();
  CHECK(view_after(record, hours(1)).at("ticks") == complete);
  CHECK(view_after(record, hours(1)) == view_after(record, hours(1000)));
  const bool is_starting = has_node && vm.state == RecoveryState::down;
  CHECK((view_after(record, seconds(30)).at("ticks") != complete) == is_starting);
}

TEST_CASE("web: a timeline has few ticks, however late a VM has recovered") {
  FailoverReport record = recovery_of(1);
  record.vms.back().active = std::chrono::hours(500);
  const web::Json ticks = view_after(record, std::chrono::hours(600)).at("ticks");
  CHECK(ticks.size() <= 6);
  CHECK(ticks.back().at("x").get<double>() > 50);
}

TEST_CASE("web: the timeline of many VMs begins with those that are down") {
  FailoverReport record = recovery_of(5000);
  record.vms[2500].state = RecoveryState::down;
  record.vms[2500].active.reset();
  const web::Json view = view_after(record, std::chrono::hours(1));
  REQUIRE(view.at("rows").size() == 13);
  CHECK(view.at("rows").at(1).at("state") == "down");
  CHECK_THAT(view.at("omitted").get<std::string>(), Catch::StartsWith("4988 "));
}

}  // namespace view_failovers_test
