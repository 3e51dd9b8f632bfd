// Checks that the JSON has exactly the shapes that docs/reference/api.md documents.
#include "clusterd/codec/json_report.h"

#include <fstream>
#include <nlohmann/json.hpp>
#include <sstream>

#include "clusterd/codec/json_notice.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/source_file.h"
#include "tests/unit/formats/filled_report.h"

namespace json_report_test {

namespace {

using namespace clusterd;
using Json = nlohmann::ordered_json;

// Returns the nested keys in the notation of docs/reference/api.md, which does not expand notices.
std::string shape(const Json& json) {
  if (json.is_array()) return "[" + (json.empty() ? "" : shape(json[0])) + "]";
  if (!json.is_object() || json.contains("args")) return "";
  std::string text;
  for (const auto& [key, value] : json.items()) {
    const std::string below = shape(value);
    text += (text.empty() ? "\"" : ", \"") + key + "\"" + (below.empty() ? "" : ": " + below);
  }
  return "{" + text + "}";
}

// Returns whether docs/reference/api.md contains the shape, ignoring line breaks and indentation.
bool documented(const std::string& wanted) {
  std::ifstream in(test::source_file("docs/reference/api.md"));
  std::stringstream all;
  all << in.rdbuf();
  std::string flat;
  for (const char c : all.str()) {
    if (c != '\n') flat += c;
    if (c == '\n' && !flat.empty() && flat.back() != ' ') flat += ' ';
    while (flat.size() > 1 && flat.back() == ' ' && flat[flat.size() - 2] == ' ') flat.pop_back();
  }
  INFO("docs/reference/api.md should have: " << wanted);
  return flat.find(wanted) != std::string::npos;
}

Notice some_notice() {
  return notice::external_message("why");
}

ReserveReport some_reserve() {
  return {.required = 1,
          .limit = {LimitCause::no_fence_method, {"n1"}, "n1", some_notice()},
          .blocking = {{{"n3"}, "big"}},
          .remedy = some_notice(),
          .domains = {{"rack", "a", {"n1"}}}};
}

}  // namespace

TEST_CASE("json: a notice has its code, typed arguments and a message") {
  const Notice nested = notice::node_in_quarantine(Duration(90000), 3);
  const Notice alarm = notice::alarm_node_quarantined("n1", nested);
  const Json json = notice_json(alarm);
  CHECK(json.at("code") == "alarm_node_quarantined");
  CHECK(json.at("message") == render(alarm));
  CHECK(json.at("args").at("node") == "n1");
  CHECK(json.at("args").at("reason") == notice_json(nested));
  CHECK(notice_json(nested).at("args") == Json{{"remaining", 90000}, {"failures", 3}});
  CHECK(notice_json(std::optional<Notice>()).is_null());

  const Notice unknown = NoticeType<4>{{"from_the_future"}}(Bytes{1024}, ClusterTime{1500},
                                                            std::nullopt, std::vector{1, 2});
  CHECK(notice_json(unknown).at("args").dump() ==
        R"({"0":1024,"1":"1970-01-01T00:00:01.500Z","2":null,"3":[1,2]})");
}

TEST_CASE("json: a history event has the keys of its notice at the top level") {
  const HistoryEvent event{7, ClusterTime{0}, EventKind::command, {}, {}, some_notice()};
  CHECK(history_line(ClusterState{}, event).json ==
        R"({"sequence":7,"at":"1970-01-01T00:00:00.000Z","at_ms":0,"kind":"command","node":null,)"
        R"("vm":null,"code":"external_message","args":{"text":"why"},"message":"why",)"
        R"("by":null})");
}

TEST_CASE("json: a status has the documented shape") {
  StatusReport report;
  report.reserve = some_reserve();
  report.nodes.resize(1);
  report.nodes[0].capacity = {1, 1};
  report.nodes[0].votes = {1, 2};
  report.nodes[0].fence_devices.push_back({"bmc", Power::on, true});
  report.nodes[0].watchdog = WatchdogReport{};
  report.nodes[0].storages.emplace_back();
  report.nodes[0].conditions.emplace_back();
  report.vms.resize(1);
  report.vms[0].downtime = DowntimeReport{};
  report.vms[0].migration_progress = MigrationProgressReport{};
  report.vms[0].start_blocked.emplace();
  report.vms[0].hold.emplace();
  report.vms[0].recovery.emplace();
  report.vms[0].firmware.emplace();
  report.vms[0].snapshots.emplace();
  report.vms[0].fault_tolerance.emplace();
  report.vms[0].definition.drift.emplace_back();
  report.undeclared.resize(1);
  report.operations.resize(1);
  report.mirrors = {test::filled<MirrorReport>(0)};
  const Json json = Json::parse(to_json(report));
  CHECK(documented(shape(json.at("cluster").at("reserve"))));
  CHECK(documented(shape(json.at("nodes"))));
  CHECK(documented(shape(json.at("vms"))));
  CHECK(documented(shape(json.at("operations"))));
  CHECK(documented(shape(json.at("undeclared"))));
  CHECK(documented(shape(json.at("mirrors"))));
  CHECK(documented(shape(json.at("coverage"))));
}

TEST_CASE("json: a node has its CPU, and a null pool if the CPU is unknown") {
  test::ClusterBuilder cluster = test::ClusterBuilder().node("n1").node("n2");
  HostFacts& facts = cluster.node_state("n1").facts;
  facts.cpu_vendor = "AMD";
  facts.cpu_model = "EPYC";
  facts.cpu_features = digest_of("a");
  const ClusterState& state = cluster.state();
  const Json nodes =
      Json::parse(to_json(report_status(state, LocalView{}, state.time))).at("nodes");
  CHECK(nodes.at(0).at("cpu_vendor") == "AMD");
  CHECK(nodes.at(0).at("cpu_model") == "EPYC");
  CHECK(nodes.at(0).at("cpu_pool") == "EPYC-e6c632");
  CHECK(nodes.at(1).at("cpu_pool").is_null());
}

TEST_CASE("json: an unknown reserve is null") {
  CHECK(Json::parse(to_json(StatusReport{})).at("cluster").at("reserve").is_null());
}

TEST_CASE("json: a forecast has the documented shape") {
  ForecastReport report;
  report.feasible = false;
  report.actions = {{"web1", ActionKind::start, "n1", "n4"},
                    {"ci7", ActionKind::preempt, "n4", ""}};
  report.assumed = {{"web1", "n1"}};
  report.unplaced = {{"big", true, std::nullopt, {{"n2", some_notice()}}}};
  report.degraded = {"n4"};
  report.staying = {{"old", "n1", some_notice()}};
  report.reserve = some_reserve();
  const std::string text = to_json(report);
  const Json json = Json::parse(text);
  CHECK(documented(shape(json.at("actions"))));
  CHECK(documented(shape(json.at("unplaced"))));
  CHECK(documented(shape(json.at("staying"))));
  const std::string why = notice_json(some_notice()).dump();
  CHECK(text ==
        R"({"feasible":false,"blocked_by":null,"unrecovered":[],)"
        R"("actions":[{"vm":"web1","action":"start","from":"n1","to":"n4"},)"
        R"({"vm":"ci7","action":"preempt","from":"n4","to":null}],)"
        R"("migrations":[],"violations":[],)"
        R"("unplaced":[{"vm":"big","guaranteed":true,"reason":null,)"
        R"("reasons":[{"node":"n2","reason":)" +
            why +
            "}]}],"
            R"("staying":[{"vm":"old","node":"n1","reason":)" +
            why +
            "}],"
            R"("degraded":["n4"],"assumed":[{"vm":"web1","node":"n1"}],)"
            R"("reserve":{"required":1,"tolerated":0,"at_least":false,"ok":false,)"
            R"("checking":null,"margin":{"host":0,"per_vm":0},"proof":"exact",)"
            R"("limit":{"code":"fencing","cause":"no_fence_method","down":["n1"],"node":"n1",)"
            R"("reason":)" +
            why +
            R"(},"capacity":{"tolerated":0,"at_least":false,"ok":false},)"
            R"("blocking":[{"down":["n3"],"vm":"big"}],)"
            R"("failure_domains":[{"label":"rack","value":"a",)"
            R"("nodes":["n1"],"ok":true,"limit":null,"vm":null}],"remedy":)" +
            why +
            R"(,"power_loss":[]},)"
            R"("reserve_before":null,"drain_rejected":null,"drain_problems":[],)"
            R"("drain_warnings":[],"power_loss":[]})");
}

TEST_CASE("json: a report that was read back has the same JSON") {
  for (std::size_t variation = 0; variation < 2 * all_values<LimitCause>().size(); ++variation) {
    const std::string forecast = to_json(test::filled<ForecastReport>(variation));
    CHECK(to_json(read_report<ForecastReport>(Json::parse(forecast))) == forecast);
    const Json explanation = Json::parse(to_json(test::filled<ExplainReport>(variation)));
    const Json again = Json::parse(to_json(read_report<ExplainReport>(explanation)));
    CHECK(again.at("nodes") == explanation.at("nodes"));
    CHECK(again.at("vm").at("state") == explanation.at("vm").at("state"));
  }
}

}  // namespace json_report_test
