// What a node replies that may not have the current state of the cluster.
#include <nlohmann/json.hpp>

#include "clusterd/codec/outdated_mark.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/outdated.h"
#include "clusterd/notices/replica.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/status.h"
#include "clusterd/runtime/metrics_collector.h"
#include "clusterd/runtime/read_requests.h"
#include "tests/support/backup_records.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/plan_records.h"

namespace clusterd::outdated_replies_test {
namespace {

using Json = nlohmann::json;

// Returns one request of each type that is served from the state.
template <class... Requests>
std::vector<ControlRequest> state_queries(std::type_identity<std::variant<Requests...>> /*all*/) {
  const auto example = []<class Request>(Request request) -> ControlRequest {
    if constexpr (std::same_as<Request, ExplainVm> || std::same_as<Request, ExportDomain>) {
      request.name = "absent";
    }
    if constexpr (std::same_as<Request, CheckPlan>) request.plan = "shop";
    if constexpr (std::same_as<Request, WhatIf>) request.down = {"n1"};
    if constexpr (std::same_as<Request, ApplyConfiguration>) request.dry_run = true;
    return request;
  };
  std::vector<ControlRequest> all{example(Requests{})...};
  std::erase_if(all,
                [](const auto& one) { return classify(one).kind != RequestKind::state_query; });
  return all;
}

// n2 has backups and replicas that are current, a stopped VM, and a node that is confirmed dead.
struct ReportingNode {
  ReportingNode() {
    cluster.node("n1").node("n2").node("n3").node("n4").vm("db", {.on = "n1"}).vm("shop1");
    ClusterState& state = cluster.state();
    state.time = ClusterTime{1'797'477'120'000};
    const ClusterTime recently = state.time + -Duration(120'000);
    test::declare_backups(cluster, "db", std::chrono::hours(1), recently).backup.success =
        test::backup_outcome(cluster, BackupJobKind::backup, "db", recently);
    local = test::add_standby_plan(cluster, {{"shop1", Duration(3000)}});
    local.group = {NodeId(2)};
    cluster.lose("n4");
    cluster.record_death("n4");
  }

  ControlReply ask(const ControlRequest& request, Duration later = Duration(0)) {
    ReserveWatch reserve;
    return serve_query(request, cluster.state(), local, cluster.state().time + later, reserve);
  }
  Json status(Duration later = Duration(0)) { return Json::parse(ask(GetStatus{}, later).payload); }
  void lose_quorum() { local.quorate = local.active = false; }

  test::ClusterBuilder cluster;
  LocalView local;
};

TEST_CASE_METHOD(ReportingNode, "outdated node: every query is marked, with the cause") {
  const auto queries = state_queries(std::type_identity<ControlRequestTypes::Variant>());
  REQUIRE(queries.size() > 10);
  for (const ControlRequest& query : queries) CHECK_FALSE(outdated_mark_of(ask(query)));
  Notice cause = notice::outdated_no_quorum();
  SECTION("no quorum") {
    lose_quorum();
  }
  SECTION("the quorum device has withdrawn its vote in the same view") {
    local.quorate = false;
  }
  SECTION("not synced") {
    local.active = false;
    cause = notice::outdated_not_synced();
  }
  SECTION("a stalled ring") {
    local.active = false;
    local.ring_stalled = true;
    cause = notice::outdated_ring_stalled();
  }
  SECTION("a satellite without a relay") {
    lose_quorum();
    local.waiting = notice::waiting_for_relay(notice::relay_link_closed());
    cause = notice::outdated_no_relay();
  }
  SECTION("a main loop that hangs") {
    local.active = false;
    local.waiting = notice::cached_state_outdated(Duration(3000));
    cause = notice::outdated_unresponsive();
  }
  for (const ControlRequest& query : queries) {
    INFO("request " << query.index());
    CHECK(outdated_mark_of(ask(query, Duration(5000))) ==
          notice::outdated(cause, cluster.state().time));
  }
  CHECK(status()["cluster"]["synced"] == false);
  CHECK(status()["vms"][0]["state"] == "unknown");
}

TEST_CASE_METHOD(ReportingNode, "outdated node: the status has no conclusions") {
  const Json current = status();
  REQUIRE(current["backups"]["vms"][0]["backup"]["state"] == "ok");
  REQUIRE(current["disaster_recovery"]["plans"][0]["vms"][0]["state"] == "ok");
  REQUIRE(current["vms"][1]["node"].is_null());
  REQUIRE(current["nodes"][3]["state"] == "dead");
  REQUIRE_FALSE(current["alarms"].empty());
  lose_quorum();
  const Json known = status(std::chrono::days(2));
  CHECK(known["alarms"].empty());
  CHECK(known["cluster"]["reserve"].is_null());
  CHECK(known["coverage"] == current["coverage"]);
  for (const Json& vm : known["vms"]) CHECK(vm["state"] == "unknown");
  CHECK(known["vms"][0]["node"] == "n1");
  CHECK(known["vms"][0]["reason"]["args"]["state"] == "running");
  for (const Json& node : known["nodes"]) {
    CHECK(node["state"] == (node["name"] == "n2" ? "online" : "unknown"));
    CHECK_FALSE(node["restart_blocked_by"].is_null());
  }
  const Json& backup = known["backups"]["vms"][0]["backup"];
  CHECK(backup["state"] == "unknown");
  CHECK(backup["success"] == current["backups"]["vms"][0]["backup"]["success"]);
  const Json& plan = known["disaster_recovery"]["plans"][0];
  CHECK(plan["state"] == "unknown");
  CHECK(plan["vms"][0]["state"] == "unknown");
  CHECK(plan["vms"][0]["age_ms"].is_null());
}

TEST_CASE_METHOD(ReportingNode, "outdated node: nothing but the time changes while it is cut off") {
  lose_quorum();
  Json later = status(std::chrono::days(400));
  CHECK(later["cluster"]["time"] != status()["cluster"]["time"]);
  later["cluster"]["time"] = status()["cluster"]["time"];
  CHECK(later == status());
}

TEST_CASE_METHOD(ReportingNode, "outdated node: its own alarms and a duplicate VM stay visible") {
  cluster.run("db", "n3");
  lose_quorum();
  local.alarms = {notice::alarm_state_unwritable("n2", "no space")};
  std::set<std::string> codes;
  const Json known = status();
  for (const Json& alarm : known["alarms"]) codes.insert(alarm["code"].get<std::string>());
  CHECK(codes == std::set<std::string>{"alarm_state_unwritable", "alarm_vm_duplicate"});
}

TEST_CASE_METHOD(ReportingNode, "outdated node: it predicts nothing, and denies no VM") {
  REQUIRE_FALSE(ask(WhatIf{{"n1"}, {}}).payload.empty());
  REQUIRE(ask(ExplainVm{"absent"}).code == ReplyCode::rejected);
  REQUIRE_FALSE(Json::parse(ask(ExplainVm{"db"}).payload)["nodes"].empty());
  lose_quorum();
  for (const ControlRequest& query :
       std::vector<ControlRequest>{WhatIf{{"n1"}, {}}, CheckPlan{"shop"}, ExplainVm{"absent"}}) {
    const ControlReply reply = ask(query);
    CHECK(reply.code == ReplyCode::unavailable);
    CHECK(reply.payload.empty());
    CHECK(reply.notices.front() != notice::unknown_vm);
  }
  CHECK(Json::parse(ask(ExplainVm{"db"}).payload)["nodes"].empty());
}

TEST_CASE_METHOD(ReportingNode, "outdated node: the metrics have no conclusions either") {
  local.quorate = false;
  const ClusterState& state = cluster.state();
  ReserveWatch reserve;
  const MetricsSnapshot snapshot = snapshot_of(state, local, state.time + std::chrono::days(2),
                                               reserve.current(state, state.time));
  CHECK_FALSE(snapshot.synced);
  CHECK(snapshot.active_alarms.empty());
  CHECK_FALSE(snapshot.reserve);
  CHECK(snapshot.backups.vms.at(0).backup.state == BackupStatus::unknown);
}

TEST_CASE("outdated node: a node without a state is marked unless it waits for `init`") {
  const auto mark = [](const LocalView& local) {
    ReserveWatch reserve;
    return outdated_mark_of(serve_query(GetStatus{}, ClusterState{}, local, {}, reserve));
  };
  CHECK_FALSE(mark({.quorate = true, .waiting = notice::waiting_for_init()}));
  CHECK(mark({.waiting = notice::waiting_for_quorum()}) ==
        notice::outdated(notice::outdated_no_quorum(), std::nullopt));
}

TEST_CASE("outdated node: the mark becomes a key of any JSON object") {
  const Notice mark = notice::outdated(notice::outdated_no_quorum(), std::nullopt);
  CHECK(Json::parse(with_outdated_key("{}", mark))["outdated"]["code"] == "outdated");
  const Json marked = Json::parse(with_outdated_key(R"({"vms":[1]})", mark));
  CHECK(marked.size() == 2);
  CHECK(marked["vms"] == Json::array({1}));
  CHECK(with_outdated_key(R"({"vms":[]})", std::nullopt) == R"({"vms":[]})");
}

}  // namespace
}  // namespace clusterd::outdated_replies_test
