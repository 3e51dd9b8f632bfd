// Tests the API against its OpenAPI description, and the page that shows the same data.
#include "clusterd/web/site.h"

#include <fstream>
#include <nlohmann/json.hpp>
#include <tuple>

#include "clusterd/codec/json_load.h"
#include "clusterd/daemon/services/load_api.h"
#include "clusterd/daemon/services/point_api.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/core.h"
#include "clusterd/runtime/state_reader.h"
#include "clusterd/web/actions.h"
#include "clusterd/web/api.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/mirror_records.h"
#include "tests/support/plan_records.h"
#include "tests/support/source_file.h"

namespace site_test {

using namespace clusterd;
using namespace clusterd::test;
using Json = nlohmann::json;

namespace {

// A cluster in a failover: n1 is confirmed dead, web1 is starting on n2, and big fits on no node.
class SiteFixture {
 public:
  SiteFixture() {
    cluster.node("n1").node("n2").backup("n3").vm("web1", {.on = "n1"}).vm("db1", {.on = "n2"});
    cluster.vm("big", {.on = "n1", .memory = gib(500)});
    ClusterState& state = cluster.state();
    HistoryEvent& event = state.history[state.next_event];
    event.sequence = state.next_event++;
    event.at = state.time;
    event.kind = EventKind::node_lost;
    event.node = cluster.node_id("n1");
    event.vm = cluster.vm_id("web1");
    event.notice = notice::external_message("<script>alert('n1')</script>");
    state.tasks.ended.push_back({.id = {{Epoch(1), LogIndex(2)}},
                                 .subject = "db1",
                                 .result = TaskResult{TaskOutcome::failed, {event.notice}},
                                 .ended = state.time});
    FailoverRecord& record = state.failovers[1];
    record.id = 1;
    record.ring = record.view_installed = state.time;
    record.fenced[cluster.node_id("n1")] = state.time + Duration(500);
    record.names[cluster.vm_id("web1")] = "web1";
    record.vms[cluster.vm_id("web1")].planned = state.time + Duration(510);
    cluster.record_death("n1");
    state.config.storage["pool"].directory = "/srv/pool";
    VmState& vm = cluster.vm_state("web1");
    vm.operation.emplace();
    vm.operation->executor = cluster.host("n2");
    vm.operation->since = state.time;
    vm.operation->deadline = state.time + Duration(60'000);
  }

  HttpResponse get(const std::string& path, web::Parameters query = {}) {
    return site.get({path, std::move(query), {}});
  }
  std::unique_ptr<ReportReader> reader() {
    local.in_view = local.quorate = true;
    local.active = synced;
    local.load = std::make_shared<LoadSamples>(load);
    return std::make_unique<StateReader>(cluster.state(), local, cluster.state().time, reserve);
  }
  ControlReply query_daemon(const ControlRequest& request) { return reader()->ask(request); }

  ClusterBuilder cluster;
  LocalView local;
  LoadSamples load;
  ReserveWatch reserve;
  std::size_t snapshots = 0;
  bool synced = true;
  web::Site site{"n2", [this](const Bindings&) {
                   ++snapshots;
                   return reader();
                 }};
};

Json description() {
  return Json::parse(SiteFixture().get("/api/v1/openapi.json").body);
}

// Checks that `value` has exactly the keys and the types of `schema`.
void check_shape(const Json& document, Json schema, const Json& value, const std::string& path) {
  if (schema.contains("allOf")) schema = Json(schema.at("allOf").at(0));
  if (schema.contains("$ref")) {
    const std::string name = schema.at("$ref").get<std::string>().substr(1);
    schema = document.at(Json::json_pointer(name));
  }
  INFO("openapi.json, " << path);
  const std::string type = schema.value("type", "");
  if (value.is_null()) {
    CHECK(schema.value("nullable", false));
    return;
  }
  if (type == "array") {
    REQUIRE(value.is_array());
    for (const Json& item : value) check_shape(document, schema.at("items"), item, path + "[]");
    return;
  }
  if (type != "object") {
    CHECK((type == "string"    ? value.is_string()
           : type == "boolean" ? value.is_boolean()
           : type == "number"  ? value.is_number()
                               : value.is_number_integer()));
    const Json allowed = schema.value("enum", Json::array({value}));
    CHECK(std::find(allowed.begin(), allowed.end(), value) != allowed.end());
    return;
  }
  REQUIRE(value.is_object());
  const Json properties = schema.value("properties", Json::object());
  for (const auto& [key, one] : value.items()) {
    INFO(path << "." << key << " is in the response but not in the schema");
    REQUIRE((properties.contains(key) || properties.empty()));
    if (!properties.empty()) check_shape(document, properties.at(key), one, path + "." + key);
  }
  for (const auto& [key, one] : properties.items()) {
    INFO(path << "." << key << " is in the schema but not in the response");
    CHECK((value.contains(key) || key == "outdated"));
  }
}

std::string with_path_parameters(std::string path) {
  const char* name = path.starts_with("/api/v1/nodes/")     ? "n2"
                     : path.starts_with("/api/v1/storage/") ? "pool"
                                                            : "web1";
  for (const auto& [part, value] : {std::pair{"{name}", name}, {"{id}", "1"}, {"{task}", "1.2"}}) {
    const std::size_t at = path.find(part);
    if (at != path.npos) path.replace(at, std::string(part).size(), value);
  }
  return path;
}

// Checks that an enum of the OpenAPI document, and the reference of states, list every value.
template <class Enum>
void check_values_documented(const std::string& property) {
  std::ifstream file(source_file("docs/reference/states.md"));
  const std::string reference{std::istreambuf_iterator<char>(file), {}};
  Json names = Json::array();
  for (const Enum value : all_values<Enum>()) {
    const std::string name(name_of(value));
    names.push_back(name);
    INFO("docs/reference/states.md should list " << name);
    CHECK(reference.find("`" + name + "`") != std::string::npos);
  }
  CHECK(description().at(Json::json_pointer("/components/schemas/" + property + "/enum")) == names);
}

}  // namespace

TEST_CASE("web: openapi.json and the reference list every state and every kind") {
  check_values_documented<NodeStatus>("Node/properties/state");
  check_values_documented<VmStatus>("Vm/properties/state");
  check_values_documented<Health>("Vm/properties/health");
  check_values_documented<DesiredState>("Vm/properties/desired");
  check_values_documented<OperationKind>("Operation/properties/kind");
  check_values_documented<EventKind>("Event/properties/kind");
  check_values_documented<StartError>("StartError/properties/code");
}

TEST_CASE("web: every route of an outdated node has the key `outdated` of openapi.json") {
  SiteFixture fixture;
  fixture.synced = false;
  const Json document = description();
  for (const web::Route& route : web::routes()) {
    INFO(route.path);
    const bool predicts = route.path == std::string_view("/api/v1/what-if");
    const auto query = predicts ? web::Parameters{{"down", "n2"}} : web::Parameters{};
    const HttpResponse response = fixture.get(with_path_parameters(route.path), query);
    const Json body = Json::parse(response.body);
    CHECK(body.at("outdated").at("code") == "outdated");
    CHECK(response.status == (predicts ? 503 : 200));
    if (predicts) continue;
    const Json& success = document.at("paths").at(route.path).at("get").at("responses").at("200");
    check_shape(document, success.at("content").at("application/json").at("schema"), body, "");
  }
}

TEST_CASE("web: openapi.json describes every route and every key of its response") {
  SiteFixture fixture;
  const Json document = description();
  for (const auto& [path, item] : document.at("paths").items()) {
    INFO(path);
    CHECK(item.size() == 1);
    if (item.contains("post") || node_daemon::PointApi::serves(path)) continue;
    if (node_daemon::LoadApi::serves(path)) {
      LoadGraph graph{.missing = {{"n1", notice::unknown_vm("web1")}}};
      for (auto& curve : graph.load.curves) curve.back() = 1500;
      const Json& content = item.at("get").at("responses").at("200").at("content");
      check_shape(document, content.at("application/json").at("schema"),
                  Json::parse(load_graph_json(graph)), path);
      continue;
    }
    const auto query =
        path == "/api/v1/what-if" ? web::Parameters{{"down", "n2"}} : web::Parameters{};
    const HttpResponse serve_query = fixture.get(with_path_parameters(path), query);
    REQUIRE(serve_query.status == 200);
    const Json& content = item.at("get").at("responses").at("200").at("content");
    if (serve_query.stream) {
      CHECK(content.contains("text/event-stream"));
      continue;
    }
    check_shape(document, content.at(serve_query.type).at("schema"), Json::parse(serve_query.body),
                path);
  }
  for (const web::Route& route : web::routes()) {
    INFO(route.path);
    REQUIRE(document.at("paths").contains(route.path));
    std::set<std::string> described;
    const Json& get = document.at("paths").at(route.path).at("get");
    for (const Json& parameter : get.value("parameters", Json::array())) {
      if (parameter.at("in") == "query") described.insert(parameter.at("name"));
    }
    CHECK(described == std::set<std::string>(route.parameters.begin(), route.parameters.end()));
  }
}

TEST_CASE("web: openapi.json describes every action and the keys of its body") {
  const Json paths = description().at("paths");
  for (const web::Action& action : web::actions()) {
    const Json& body = paths.at(action.route.path).at("post").at("requestBody");
    CHECK(body.at("content").at("application/json").at("schema").at("properties").size() ==
          action.route.parameters.size());
  }
}

TEST_CASE("web: openapi.json lists every key that an action requires") {
  const Json paths = description().at("paths");
  const Json& body = paths.at("/api/v1/vms/{name}/restore").at("post").at("requestBody");
  CHECK(body.at("required") == true);
  CHECK(body.at("content").at("application/json").at("schema").at("required") ==
        Json::array({"repository", "point", "confirm"}));
}

TEST_CASE("web: every operation of openapi.json has its own id") {
  const Json paths = description().at("paths");
  std::set<std::string> ids;
  for (const Json& item : paths) ids.insert(item.front().at("operationId"));
  CHECK(ids.size() == paths.size());
  CHECK(paths.at("/api/v1/nodes/{name}/confirm-dead").at("post").at("operationId") ==
        "nodeConfirmDead");
}

TEST_CASE("web: a resource is a part of the status, and only a synced node denies that it exists") {
  SiteFixture fixture;
  const Json status = Json::parse(fixture.get("/api/v1/status").body);
  for (const std::string list : {"vms", "nodes"}) {
    Json all = status.at(list);
    for (Json& object : all) {
      if (list == "vms") object["networks"] = object["disks"]["devices"] = Json::array();
    }
    CHECK(Json::parse(fixture.get("/api/v1/" + list).body) == Json{{"synced", true}, {list, all}});
    const std::string path = "/api/v1/" + list + "/" + all.at(1).at("name").get<std::string>();
    CHECK(Json::parse(fixture.get(path).body).at(list) == Json::array({all.at(1)}));
  }
  ClusterState& state = fixture.cluster.state();
  state.config.storage["other"].directory = "/srv/other";
  state.volumes.records[{"other", "a"}];
  state.volumes.records[{"pool", "b"}];
  const Json pool = Json::parse(fixture.get("/api/v1/storage/pool").body);
  CHECK(pool.at("storage").size() == 1);
  REQUIRE(pool.at("volumes").size() == 1);
  CHECK(pool.at("volumes").at(0).at("name") == "b");
  fixture.synced = false;
  CHECK(Json::parse(fixture.get("/api/v1/vms/db1").body).at("synced") == false);
  CHECK(fixture.get("/api/v1/vms/missing").status == 503);
  CHECK(fixture.get("/api/v1/storage/missing").status == 503);
}

namespace {

using node_daemon::PointApi;

// Two repositories, each with a point of db1 and one of a deleted VM. The test runs the jobs.
struct PointFixture {
  PointFixture() {
    cluster.node("n1").vm("db1").vm("web1");
    for (const char* name : {"far", "near"}) config.repositories[name].location = name;
    config.vms["db1"].policy.backup.emplace().repository = "near";
  }

  mover::Outcome<mover::Points> list(const mover::Repository& repository,
                                     const std::function<bool()>& cancelled) {
    ++listings;
    if (repository.location == hanging) now += PointApi::kTimeout;
    if (cancelled()) return mover::Failure{mover::FailureCode::cancelled, ""};
    const mover::Point own{.id = "a1", .vm = cluster.vm_id("db1").str(), .vm_name = "old-name"};
    return mover::Points{{own, {.id = "b2", .vm = "x", .vm_name = "deleted", .disks = {{}}}},
                         repository.location == damaged ? "a snapshot is unreadable" : ""};
  }
  void send(const std::string& path, web::Parameters query = {}) {
    api.get({"/api/v1/restore-points" + path, std::move(query), {}, bindings}, cluster.state(),
            true, [this](HttpResponse response) { responses.push_back(std::move(response)); });
  }
  // Returns the points as "REPOSITORY/ID ...", or the status and the code of the error.
  std::string get(const std::string& path, web::Parameters query = {}) {
    send(path, std::move(query));
    for (const auto& [repository, queue] : std::exchange(jobs, {})) {
      for (const auto& job : queue) job();
    }
    const Json body = Json::parse(responses.back().body);
    if (responses.back().status != 200) {
      return std::to_string(responses.back().status) + " " + body.value("code", "");
    }
    std::string text;
    for (const Json& point : body.at("points")) {
      text += point.value("repository", "") + "/" + point.value("id", "") + " ";
    }
    return text;
  }

  ClusterBuilder cluster;
  Configuration& config = cluster.state().config;
  Bindings bindings;
  std::string hanging;
  std::string damaged;
  int listings = 0;
  PointApi::Clock::time_point now;
  std::map<std::string, std::vector<std::function<void()>>> jobs;  // by repository
  std::vector<HttpResponse> responses;
  PointApi api{{[this](const std::string& repository, std::function<void()> job) {
                  jobs[repository].push_back(std::move(job));
                },
                std::bind_front(&PointFixture::list, this), [this] { return now; }}};
};

}  // namespace

TEST_CASE("restore points: they are selected like those of `backup list`") {
  PointFixture points;
  CHECK(points.get("") == "far/a1 far/b2 near/a1 near/b2 ");
  const Json document = description();
  check_shape(document, document.at("components").at("schemas").at("RestorePoints"),
              Json::parse(points.responses.back().body), "");
  CHECK(points.get("/b2") == "far/b2 near/b2 ");
  CHECK(points.get("", {{"vm", "db1"}}) == "near/a1 ");
  CHECK(points.get("", {{"vm", "db1"}, {"repository", "far"}}) == "far/a1 ");
  CHECK(points.get("", {{"vm", "deleted"}}) == "far/b2 near/b2 ");
  CHECK(points.get("", {{"vm", "web1"}}).empty());
  CHECK(points.get("", {{"vm", "missing"}}) == "404 unknown_vm");
  CHECK(points.get("", {{"repository", "missing"}}) == "404 repository_unknown");
  CHECK(points.get("/c3") == "404 api_unknown_point");
  CHECK(points.get("", {{"id", "a1"}}) == "400 api_unknown_parameter");
}

TEST_CASE("restore points: a limited reader gets only those of its VMs") {
  PointFixture points;
  points.bindings = {RoleBinding{Role::reader, LabelSelector{{"team", {"shop"}}}}};
  CHECK(points.get("").empty());
  CHECK(points.get("", {{"vm", "db1"}}) == "404 unknown_vm");
  CHECK(points.get("/a1") == "404 api_unknown_point");
  points.cluster.declaration("db1").policy.labels.emplace()["team"] = "shop";
  CHECK(points.get("") == "far/a1 near/a1 ");
  CHECK(points.get("", {{"vm", "deleted"}}) == "404 unknown_vm");
}

TEST_CASE("restore points: a listing is reused until it expires or a task ends") {
  PointFixture points;
  const auto listings_for_two_requests = [&] {
    points.listings = 0;
    for (int i = 0; i < 2; ++i) CHECK(points.get("", {{"vm", "db1"}}) == "near/a1 ");
    return points.listings;
  };
  CHECK(listings_for_two_requests() == 1);
  CHECK(listings_for_two_requests() == 0);
  points.now += PointApi::kLifetime;
  CHECK(listings_for_two_requests() == 1);
  points.cluster.state().tasks.ended.push_back({.id = {{Epoch(1), LogIndex(2)}}});
  CHECK(listings_for_two_requests() == 1);
  points.config.repositories.at("near").location = "elsewhere";
  CHECK(listings_for_two_requests() == 1);
}

TEST_CASE("restore points: a failing repository gives no partial list, and the queue is bounded") {
  PointFixture points;
  points.damaged = "near";
  CHECK(points.get("") == "503 ctl_repository_failed");
  CHECK(points.get("", {{"repository", "far"}}) == "far/a1 far/b2 ");
  points.hanging = std::exchange(points.damaged, "");
  points.now += PointApi::kLifetime;  // the damage is remembered for as long as a listing
  points.listings = 0;
  points.responses.clear();
  for (std::size_t i = 0; i < PointApi::kMaxWaiting; ++i) points.send("");
  CHECK(points.responses.empty());
  points.get("");
  CHECK(Json::parse(points.responses.front().body).at("code") == "api_busy");
  CHECK(std::ranges::count(points.responses, 503, &HttpResponse::status) ==
        PointApi::kMaxWaiting + 1);
  CHECK(points.listings == 2);  // one for each repository: the later requests were already late
  points.hanging.clear();
  CHECK(points.get("/a1") == "far/a1 near/a1 ");
}

TEST_CASE("restore points: requests for a hanging repository do not delay those for another") {
  PointFixture points;
  points.hanging = "far";
  for (std::size_t i = 0; i < PointApi::kMaxWaiting; ++i) points.send("", {{"repository", "far"}});
  points.send("", {{"vm", "db1"}});
  CHECK(points.responses.empty());
  for (const auto& job : points.jobs.at("near")) job();
  REQUIRE(points.responses.size() == 1);
  CHECK(points.responses.front().status == 200);
}

TEST_CASE("web: no path leaves the library of noVNC") {
  SiteFixture fixture;
  for (const char* path : {"/novnc/vnc.html", "/novnc/app/ui.js", "/novnc/core/../app/ui.js",
                           "/novnc/core/../../../../etc/passwd", "/novnc/core/missing.js"}) {
    CHECK(fixture.get(path).status == 404);
  }
}

TEST_CASE("web: by default, the page has no login and no actions") {
  SiteFixture fixture;
  CHECK(fixture.get("/confirm/vms/db1/stop").status == 404);
  CHECK(fixture.get("/confirm/vms", {{"action", "stop"}, {"vm", "db1"}}).status == 404);
  for (const char* part : {"actions.js", "data-needs", "<dialog"}) {
    CHECK(fixture.get("/vms/db1").body.find(part) == std::string::npos);
  }
}

TEST_CASE("web: text between backticks is shown as code, and is still escaped") {
  SiteFixture fixture;
  fixture.cluster.state().tasks.ended.front().result->notices = {
      notice::external_message("run `a <b>` or `c")};
  CHECK(fixture.get("/tasks").body.find("run <code>a &lt;b&gt;</code> or `c") != std::string::npos);
}

TEST_CASE("web: openapi.json describes a recovery plan, and the page shows it") {
  SiteFixture fixture;
  ClusterState& state = fixture.cluster.vm("standby").state();
  std::ignore = add_standby_plan(fixture.cluster, {{"standby", Duration(0)}});
  add_plan_test(state, SiteTestOutcome::passed);
  state.sites.plans.at("shop").operation.emplace().errors[fixture.cluster.vm_id("standby")] = "<b>";
  state.sites.plans.at("shop").last.emplace();
  const Json document = description();
  check_shape(document, document.at("components").at("schemas").at("DisasterRecovery"),
              Json::parse(fixture.query_daemon(GetStatus{}).payload).at("disaster_recovery"), "");
  CHECK_THAT(fixture.get("/sites").body,
             Catch::Contains(R"(id="replica-standby")") && !Catch::Contains("<b>"));
}

TEST_CASE(
    "web: a mirror is on the page of the storage and on the page of its VM, with its remedy") {
  SiteFixture fixture;
  Mirror& mirror = add_mirror(fixture.cluster, "m", "n2", "n3", "db1");
  make_stale(mirror, NodeId(3), fixture.cluster.state().time);
  mirror.copies.at(NodeId(3)).state = CopyState::diverged;
  const Json document = description();
  check_shape(document, document.at("components").at("schemas").at("Mirror"),
              Json::parse(fixture.query_daemon(GetStatus{}).payload).at("mirrors").at(0), "");
  for (const char* path : {"/storage", "/vms/db1"}) {
    CHECK_THAT(fixture.get(path).body, Catch::Contains(R"(class="bad" data-state="conflict")"));
  }
  for (const char* path : {"/", "/vms/db1"}) {
    CHECK_THAT(fixture.get(path).body, Catch::Contains("/runbooks/ClusterdMirrorDegraded"));
  }
  CHECK_THAT(fixture.get("/vms/web1").body, !Catch::Contains(R"(id="mirrors")"));
}

TEST_CASE("web: the API returns the same JSON as clusterctl --json") {
  SiteFixture fixture;
  CHECK(fixture.get("/api/v1/what-if", {{"down", "n2"}, {"down", "n3"}}).body ==
        fixture.query_daemon(WhatIf{{"n2", "n3"}, {}}).payload);
  CHECK(fixture.get("/api/v1/vms/web1/explain").body ==
        fixture.query_daemon(ExplainVm{"web1"}).payload);
  const std::string all = fixture.get("/api/v1/history").body;
  CHECK(all == fixture.query_daemon(GetHistory{}).payload);
  CHECK(fixture.get("/api/v1/history", {{"since", "1970-01-01T00:16:40.000Z"}}).body == all);
  for (const auto& [name, value] : web::Parameters{{"after", "1"},
                                                   {"since", "1970-01-01T00:16:40.001Z"},
                                                   {"until", "1970-01-01T00:16:39Z"},
                                                   {"vm", "db1"},
                                                   {"node", "n2"}}) {
    INFO(name);
    CHECK(fixture.get("/api/v1/history", {{name, value}}).body == R"({"events":[],"more":false})");
  }
}

TEST_CASE("web: an invalid request is rejected with a code and a message") {
  SiteFixture fixture;
  const auto error = [&](const std::string& path, web::Parameters query = {}) {
    const HttpResponse response = fixture.get(path, std::move(query));
    const Json body = Json::parse(response.body);
    CHECK_FALSE(body.value("error", "").empty());
    return std::to_string(response.status) + " " + body.value("code", "");
  };
  CHECK(error("/api/v1/vms/missing/explain") == "404 unknown_vm");
  CHECK(error("/api/v1/vms/missing") == "404 unknown_vm");
  CHECK(error("/api/v1/vms", {{"selector", "team"}}) == "400 ctl_selector_invalid");
  CHECK(error("/api/v1/vms", {{"selector", ""}}) == "400 ctl_selector_invalid");
  CHECK(error("/api/v1/vms", {{"selector", "taem!=a"}}) == "400 ctl_selector_unknown_label");
  CHECK(error("/api/v1/nodes/missing") == "404 unknown_node");
  CHECK(error("/api/v1/storage/missing") == "404 api_unknown_storage");
  CHECK(error("/api/v1/vms//explain") == "404 api_unknown_path");
  CHECK(error("/api/v1/what-if", {{"down", "n9"}}) == "404 unknown_node");
  CHECK(error("/api/v1/statu") == "404 api_unknown_path");
  CHECK(error("/api/v1/status", {{"x", "1"}}) == "400 api_unknown_parameter");
  CHECK(error("/api/v1/history", {{"after", "-1"}}) == "400 api_invalid_number");
  CHECK(error("/api/v1/history", {{"since", "yesterday"}}) == "400 api_invalid_time");
  CHECK(error("/api/v1/failovers/x") == "400 api_invalid_number");
  CHECK(error("/api/v1/events", {{"after", "x"}}) == "400 api_invalid_number");
  CHECK(fixture.get("/../../etc/passwd").status == 404);
  CHECK(fixture.get("/page.html").status == 404);
}

TEST_CASE("web: the page shows a failover in progress, and escapes all external text") {
  SiteFixture fixture;
  std::string html;
  for (const char* path :
       {"/", "/vms", "/nodes", "/storage", "/backups", "/sites", "/tasks", "/events"}) {
    const HttpResponse response =
        fixture.get(path, {{"down", "n2"}, {"history_vm", "\"><b>"}, {"hours", "0"}});
    CHECK(response.status == 200);
    html += response.body;
  }
  for (const char* part :
       {R"(data-code="vms_starting")", R"(data-kind="start" data-node="n2")",
        R"(id="node-n1" class="off" data-state="dead")", R"(data-state="pending")", ">big</a>",
        R"(id="failover-1" data-code="incomplete")", R"(value="&quot;&gt;&lt;b&gt;")"}) {
    INFO(part);
    CHECK(html.find(part) != std::string::npos);
  }
  CHECK_THAT(fixture.get("/events", {{"hours", "0"}}).body,
             Catch::Contains("&lt;script&gt;alert("));
  for (const char* part : {"<script>", "{{", R"(data-code="")"}) {
    INFO(part);
    CHECK(html.find(part) == std::string::npos);
  }
}

TEST_CASE("web: the page reports a selected VM or node that does not exist") {
  SiteFixture fixture;
  CHECK_THAT(fixture.get("/nodes", {{"down", "n9"}}).body,
             Catch::Contains(R"(data-code="unknown_node")"));
  CHECK_THAT(fixture.get("/nodes/n9").body, Catch::Contains(R"(data-code="unknown_node")"));
  CHECK_THAT(fixture.get("/vms/missing").body, Catch::Contains(R"(data-code="unknown_vm")"));
  for (const char* path : {"/vms/<b>", "/nodes/<b>", "/nodes/", "/vms/web1/x", "/runbooks/",
                           "/runbooks/<b>", "/runbooks/../page"}) {
    INFO(path);
    CHECK(fixture.get(path).status == 404);
    CHECK_THAT(fixture.get(path).body, !Catch::Contains("<b>"));
  }
}

TEST_CASE_METHOD(SiteFixture, "page: a VM shows its devices and checks, but no probe arguments") {
  VmDeclaration& vm = cluster.declaration("web1");
  vm.domain.devices["disk/vda"].writes = "/srv/<i>.qcow2";
  vm.domain.devices["disk/sda"].reads = {"https:tools.iso?token=SECRET at example.org"};
  vm.domain.devices["interface/52:54:00:12:34:56"].needs = {{NeedKind::bridge, "br7"}};
  vm.profile = "checked";
  HealthPolicy& health = cluster.state().config.profiles["checked"].health.emplace();
  health.address = "192.0.2.17";
  health.repair = {"/bin/SECRET"};
  health.probes = {
      {.name = "shop", .kind = ProbeKind::http, .port = 8080, .path = "/SECRET", .body = "SECRET"},
      {.name = "sql", .kind = ProbeKind::exec, .command = {"psql", "SECRET"}}};
  const std::string html = get("/vms/web1").body;
  for (const char* part : {"/srv/&lt;i&gt;.qcow2", "tools.iso", "52:54:00:12:34:56", "br7",
                           "192.0.2.17", "8080", R"(data-kind="exec")", "&lt;script&gt;alert("}) {
    CHECK_THAT(html, Catch::Contains(part));
  }
  const std::string json = get("/api/v1/vms/web1/explain").body;
  const std::string inventory = get("/api/v1/vms/web1").body;
  CHECK_THAT(html + json + inventory, !Catch::Contains("SECRET"));
  const Json document = description();
  check_shape(document, document.at("components").at("schemas").at("Vms"), Json::parse(inventory),
              "");
  check_shape(document, document.at("components").at("schemas").at("Explanation"),
              Json::parse(json), "");
}

TEST_CASE("web: a request takes at most one snapshot of the state") {
  SiteFixture fixture;
  const HttpResponse page = fixture.get("/nodes", {{"down", "n2"}, {"drain", "n3"}});
  CHECK(fixture.snapshots == 1);
  CHECK(page.body.find("name=\"drain\" value=\"n3\" checked") != std::string::npos);
  CHECK(page.body.find("name=\"down\" value=\"n3\">") != std::string::npos);
  CHECK(fixture.get("/api/v1/status").status == 200);
  CHECK(fixture.get("/api/v1/events").stream == 1);
  CHECK(fixture.snapshots == 3);
  CHECK(fixture.get("/page.css").status == 200);
  CHECK(fixture.snapshots == 3);
}

TEST_CASE("web: the page reports that the cluster is not initialized") {
  SiteFixture fixture;
  fixture.cluster.state() = ClusterState{};
  const HttpResponse serve_query = fixture.get("/");
  CHECK(serve_query.status == 200);
  CHECK(serve_query.body.find(R"(data-code="not_initialized")") != std::string::npos);
  CHECK(serve_query.body.find(">clusterd</a></h1>") != std::string::npos);
}

TEST_CASE("web: a stream begins after the client's last event, or with the next event") {
  SiteFixture fixture;
  CHECK(fixture.get("/api/v1/events").stream == 1);
  CHECK(fixture.site.get({"/api/v1/events", {}, "0"}).stream == 0);
  std::uint64_t seen = 0;
  const std::string events = fixture.site.events_after(seen, {});
  CHECK(seen == 1);
  CHECK(events.starts_with("event: history\nid: 1\ndata: {\"sequence\":1,"));
  CHECK(fixture.site.events_after(seen, {}).empty());
}

TEST_CASE_METHOD(SiteFixture, "page: many VMs are shown as problems first, and can be filtered") {
  for (int i = 1000; i < 1250; ++i) cluster.vm("app" + std::to_string(i), {.on = "n2"});
  const auto links = [](const std::string& html, const std::string& vm) {
    return html.find("/vms/" + vm);
  };
  const std::string whole = get("/").body;
  CHECK(links(whole, "big") < whole.find(R"(id="glance")"));
  CHECK(links(whole, "app1249") == std::string::npos);
  const std::string found = get("/vms", {{"name", "p124"}, {"node", "n2"}}).body;
  CHECK(found.find(R"(data-matches="10")") != std::string::npos);
  CHECK(links(found, "app1249") != std::string::npos);
  CHECK_THAT(found, Catch::Contains("sort=memory&amp;name=p124&amp;node=n2"));
  CHECK(links(found, "app1000") == std::string::npos);
}

TEST_CASE_METHOD(SiteFixture, "page: a selector filters the table, and its links keep it") {
  cluster.declaration("db1").policy.labels.emplace()["team"] = "shop";
  CHECK_THAT(get("/vms", {{"selector", "team=shop"}}).body,
             Catch::Contains(R"(data-matches="1")") && Catch::Contains(R"(id="vm-db1")") &&
                 Catch::Contains("sort=memory&amp;selector=team%3Dshop"));
  CHECK_THAT(get("/vms", {{"selector", "<b>"}}).body,
             Catch::Contains(R"(data-matches="0")") && !Catch::Contains("<b>") &&
                 Catch::Contains(R"(data-code="ctl_selector_invalid")"));
}

TEST_CASE_METHOD(SiteFixture, "page: the table of VMs is sorted before it is divided into pages") {
  for (int i = 1; i <= 250; ++i) cluster.vm("app" + std::to_string(i), {.on = "n2"});
  const auto first = [&](web::Parameters query) {
    const std::string html = get("/vms", std::move(query)).body;
    const std::string row = "<tr id=\"vm-";
    if (html.find(row) == html.npos) return std::string();
    const std::size_t name = html.find(row) + row.size();
    return html.substr(name, html.find('"', name) - name);
  };
  CHECK(first({}) == "big");
  CHECK(first({{"sort", "nonsense"}}) == "big");
  CHECK(first({{"sort", "name"}, {"page", "0"}}) == "app1");
  CHECK(first({{"sort", "name"}, {"page", "2"}}) == "app101");
  CHECK(first({{"sort", "name"}, {"page", "99999999999999999999999"}}) == "app201");
  CHECK(first({{"sort", "name"}, {"descending", "1"}}) == "web1");
  CHECK(first({{"sort", "memory"}, {"descending", "1"}}) == "big");
  CHECK(first({{"name", "nothing"}}).empty());
}

TEST_CASE_METHOD(SiteFixture, "page: a node with a fresh sample shows its measured load") {
  const bool busy = GENERATE(false, true);
  ReceivedLoad& sample = load[cluster.node_id("n2")];
  sample.expires = cluster.state().time + Duration(1000);
  sample.load.vms[cluster.vm_id("db1")] = {busy ? 30'000U : 1000U, 1024};
  const std::string html = get("/nodes").body;
  const std::size_t shown = html.find(busy ? R"(overloaded="true")" : R"(overloaded="false")");
  CHECK(shown > html.find(R"(id="node-n2")"));
  CHECK(shown < html.find(R"(id="node-n3")"));
  CHECK(html.find("data-overloaded") == html.rfind("data-overloaded"));
}

}  // namespace site_test
