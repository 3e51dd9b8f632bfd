// The console calls a VM recovered only if its guest has answered.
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
  const auto list = web::Json::parse(failovers_json(state, std::nullopt, Duration(5000)));
  return web::failovers_view(list, "1970-01-01T00:16:40Z").at(0);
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

}  // namespace view_failovers_test
