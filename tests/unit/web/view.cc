// Tests how the views group and limit data, with inputs that are hard to produce from a state.
#include "clusterd/web/view.h"
#include "tests/support/catch.h"

namespace view_test {

using namespace clusterd::web;

namespace {

Json reason(const std::string& code, Json args = Json::object()) {
  return {{"code", code}, {"args", std::move(args)}, {"message", "text"}};
}

Json vm(const std::string& name, const std::string& state, const Json& why = nullptr) {
  return {{"name", name},     {"state", state}, {"node", "n1"},        {"recovery", nullptr},
          {"health", "none"}, {"reason", why},  {"desired", "running"}};
}

Json status_of(Json vms) {
  return {{"cluster", {{"synced", true}, {"reserve", nullptr}}},
          {"nodes",
           {{{"name", "n1"},
             {"state", "online"},
             {"reason", nullptr},
             {"role", "worker"},
             {"kind", "voter"},
             {"degraded", false},
             {"memory_total", 3U << 20},
             {"memory_used", 1U << 20}}}},
          {"load", {{"nodes", Json::array()}}},
          {"vms", std::move(vms)},
          {"undeclared", Json::array()}};
}

Json empty_forecast() {
  const Json none = Json::array();
  return {{"drain_problems", none}, {"feasible", true},   {"actions", none},
          {"staying", none},        {"unplaced", none},   {"unrecovered", none},
          {"blocked_by", nullptr},  {"reserve", nullptr}, {"drain_rejected", nullptr},
          {"power_loss", none},     {"nfs_locks", none}};
}

// Returns [count, state, reason] for each group of the first node.
Json groups_of(const Json& status) {
  const Json nodes = nodes_view(status);
  Json groups = Json::array();
  for (const Json& group : nodes.at(0).at("groups")) {
    groups.push_back({group.at("count"), group.at("state"), group.at("reason")});
  }
  return groups;
}

}  // namespace

TEST_CASE("web view: VMs are grouped by state and reason, undeclared and worst first") {
  Json status = status_of({vm("a", "running"), vm("b", "failed", reason("x")), vm("c", "running"),
                           vm("d", "failed", reason("x")), vm("e", "starting", reason("y"))});
  status["undeclared"] = {{{"name", "old1"}, {"node", "n1"}}, {{"name", "old2"}, {"node", "n1"}}};
  CHECK(groups_of(status) == Json{{2, "undeclared", nullptr},
                                  {2, "failed", reason("x")},
                                  {1, "starting", reason("y")},
                                  {2, "running", nullptr}});
  CHECK(nodes_view(status).at(0).at("groups").at(0).at("unlinked") == "old1, old2");
}

TEST_CASE("web view: a condition without an alarm is the headline while it lasts") {
  Json healthy = status_of(Json::array({vm("a", "running")}));
  healthy["cluster"].update(
      Json{{"initialized", true}, {"quorate", true}, {"armed", true}, {"blocked_by", nullptr}});
  healthy["vms"][0]["readiness"] = {{"best", "ready"}};
  for (const char* list : {"alarms", "acknowledged", "operations", "violations"}) {
    healthy[list] = Json::array();
  }
  healthy["mirrors"] = Json::array();
  healthy["disaster_recovery"] = {{"sites", Json::array()}, {"plans", Json::array()}};
  CHECK(summary_view(healthy).at("code") == "healthy");
  Json changing = healthy;
  changing["mirrors"].push_back({{"name", "m"}, {"state", "resyncing"}});
  CHECK(summary_view(changing).at("code") == "changing");
  const auto check_headline = [&](const char* path, const Json& value, const char* code) {
    Json status = healthy;
    status[Json::json_pointer(path)] = value;
    const Json summary = summary_view(status);
    CHECK(summary.at("code") == code);
    CHECK_FALSE(summary.at("advice").is_null());
  };
  changing["vms"][0]["recovery"] = {{"state", "booting"}};
  CHECK(summary_view(changing).at("code") == "guests_booting");
  check_headline("/vms/0/recovery", {{"state", "not_healthy"}}, "guests_silent");
  check_headline("/cluster/quorate", false, "no_quorum");
  check_headline("/cluster/synced", false, "not_synced");
  check_headline("/vms/0/state", "pending", "vms_down");
  check_headline("/violations/0", Json::object(), "rules_violated");
  check_headline("/vms/0/readiness/best", "unknown", "readiness_unverified");
}

TEST_CASE("web view: the reason of a node is omitted if the reason of its VMs includes it") {
  Json status = status_of(Json::array({vm("a", "unknown", reason("x", {{"cause", reason("y")}}))}));
  status["nodes"][0]["reason"] = reason("y");
  CHECK(nodes_view(status).at(0).at("reason").is_null());
  status["nodes"][0]["reason"] = reason("z");
  CHECK(nodes_view(status).at(0).at("reason") == reason("z"));
}

TEST_CASE("web view: operations with the same node and cause are grouped") {
  const auto start = [](const char* name, const char* cause) {
    return Json{{"kind", "start"},        {"vm", name},
                {"node", "n4"},           {"executor", "n4"},
                {"cause", reason(cause)}, {"since", "2026-12-17T03:12:00.000Z"}};
  };
  const Json groups =
      operations_view({{"operations", {start("a", "y"), start("b", "x"), start("c", "y")}}});
  REQUIRE(groups.size() == 2);
  CHECK(groups.at(1).at("node") == "n4");
  CHECK(groups.at(1).at("cause") == reason("y"));
  CHECK(groups.at(1).at("names") == Json{"a", "c"});
}

TEST_CASE("web view: beyond twelve different reasons, VMs are listed without a reason") {
  Json vms = Json::array();
  Json forecast = empty_forecast();
  for (int i = 0; i < 1000; ++i) {
    const std::string name = "vm" + std::to_string(i);
    const Json why = reason("x", {{"number", i}});
    vms.push_back(vm(name, "failed", why));
    forecast["unplaced"].push_back({{"vm", name}, {"reason", why}, {"reasons", Json::array()}});
  }
  const Json groups = groups_of(status_of(std::move(vms)));
  CHECK(groups.size() == 13);
  CHECK(groups.front() == Json{988, "failed", nullptr});
  const Json unplaced = forecast_view(forecast).at("unplaced");
  CHECK(unplaced.size() == 13);
  CHECK(unplaced.back().at("count") == 988);
  CHECK_FALSE(unplaced.back().contains("reason"));
}

TEST_CASE("web view: a forecast lists the VMs that would leave a drained node or remain on it") {
  Json forecast = empty_forecast();
  forecast["actions"] = {{{"vm", "web"}, {"action", "migrate"}, {"from", "n1"}, {"to", "n2"}},
                         {{"vm", "app"}, {"action", "migrate"}, {"from", "n1"}, {"to", "n2"}}};
  forecast["staying"] = {{{"vm", "old"}, {"node", "n1"}, {"reason", reason("x")}}};
  const Json view = forecast_view(forecast);
  CHECK(view.at("code") == "staying");
  CHECK(view.at("tone") == "warn");
  const Json& steps = view.at("steps");
  REQUIRE(steps.size() == 2);
  CHECK(steps[0].at("action") == "migrate");
  CHECK(steps[0].at("to") == "n2");
  CHECK(steps[0].at("names") == Json{"web", "app"});
  CHECK(steps[1].at("action") == "stay");
  CHECK(steps[1].at("reason") == reason("x"));
}

TEST_CASE("web view: the advice of a limit appears only if the reserve is insufficient") {
  const Json limit{{"code", "quorum"}, {"reason", {{"code", "x"}, {"message", "advice"}}}};
  Json reserve = Json::parse(R"({"required": 1, "tolerated": 1, "at_least": false, "ok": true,
    "proof": "exact", "capacity": {"tolerated": 2, "at_least": false, "ok": true},
    "blocking": [], "failure_domains": [], "remedy": null, "power_loss": []})");
  reserve["limit"] = limit;
  CHECK(reserve_view(reserve).at("limit_text") == "quorum");
  reserve["required"] = 2;
  reserve["ok"] = false;
  reserve["failure_domains"].push_back(
      Json{{"label", "rack"}, {"value", "a"}, {"ok", false}, {"limit", limit}});
  CHECK(reserve_view(reserve).at("limit_text") == "advice");
  CHECK(reserve_view(reserve).at("blocking").size() == 1);
}

}  // namespace view_test
