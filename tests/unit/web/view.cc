// Tests how the views group and limit data, with inputs that are hard to produce from a state.
#include "clusterd/web/view.h"

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "clusterd/notices/core.h"
#include "clusterd/notices/status.h"
#include "clusterd/web/format.h"
#include "tests/support/catch.h"

namespace view_test {

using namespace clusterd;
using namespace clusterd::web;

namespace {

Notice reason(const std::string& text) {
  return notice::external_message(text);
}

VmReport vm(const std::string& name, VmStatus state, std::optional<Notice> why = std::nullopt) {
  return {.name = name, .state = state, .node = "n1", .reason = std::move(why)};
}

StatusReport status_of(std::vector<VmReport> vms) {
  StatusReport status;
  status.initialized = status.quorate = status.synced = true;
  status.nodes.push_back({.name = "n1", .state = NodeStatus::online});
  status.vms = std::move(vms);
  return status;
}

std::string headline_of(const StatusReport& status) {
  return text_at(summary_view(status, false), "headline");
}

std::string headline_code(const StatusReport& status) {
  return text_at(summary_view(status, false), "code");
}

// Returns [count, state, reason] for each group of the first node.
Json groups_of(const StatusReport& status) {
  const Json nodes = nodes_view(status);
  Json groups = Json::array();
  for (const Json& group : nodes.at(0).at("groups")) {
    groups.push_back({group.at("count"), group.at("state"), group.at("reason")});
  }
  return groups;
}

std::vector<std::string> listed_vms(const StatusReport& status, const VmFilter& filter,
                                    const VmOrder& order = {},
                                    const std::set<std::string>* names = nullptr) {
  const Json table = vm_table_view(status, filter, names, order);
  std::vector<std::string> listed;
  for (const Json& row : table.at("rows")) listed.push_back(text_at(row, "name"));
  return listed;
}

bool has_underscore(const Json& view, const char* key) {
  return text_at(view, key).find('_') != std::string::npos;
}

}  // namespace

TEST_CASE("web view: VMs are grouped by state and reason, undeclared and worst first") {
  StatusReport status =
      status_of({vm("a", VmStatus::running), vm("b", VmStatus::failed, reason("x")),
                 vm("c", VmStatus::running), vm("d", VmStatus::failed, reason("x")),
                 vm("e", VmStatus::starting, reason("y"))});
  status.undeclared.push_back({.name = "old1", .node = "n1"});
  status.undeclared.push_back({.name = "old2", .node = "n1"});
  CHECK(groups_of(status) == Json{{2, "undeclared", nullptr},
                                  {2, "failed", notice_view(reason("x"))},
                                  {1, "starting", notice_view(reason("y"))},
                                  {2, "running", nullptr}});
  CHECK(nodes_view(status).at(0).at("groups").at(0).at("unlinked") == "old1, old2");
  CHECK(node_view(status, "n1").at("groups") == nodes_view(status).at(0).at("groups"));
  CHECK(node_view(status, "n2").is_null());
}

TEST_CASE("web view: a condition without an alarm is the headline while it lasts") {
  StatusReport healthy = status_of({vm("a", VmStatus::running)});
  healthy.vms[0].readiness.emplace().best = Readiness::ready;
  CHECK(headline_code(healthy) == "healthy");
  StatusReport changing = healthy;
  changing.mirrors.push_back({.name = "m", .state = MirrorCondition::resyncing});
  CHECK(headline_code(changing) == "changing");
  changing.vms[0].recovery = RecoveryReport{.state = RecoveryState::booting};
  CHECK(headline_code(changing) == "guests_booting");
  const auto check_headline = [&](const std::string& code, void (*change)(StatusReport&)) {
    StatusReport status = healthy;
    change(status);
    const Json summary = summary_view(status, true);
    CHECK(text_at(summary, "code") == code);
    CHECK_FALSE(summary.at("advice").is_null());
  };
  check_headline("guests_silent", [](StatusReport& s) {
    s.vms[0].recovery = RecoveryReport{.state = RecoveryState::not_healthy};
  });
  check_headline("no_quorum", [](StatusReport& s) { s.quorate = false; });
  check_headline("not_synced", [](StatusReport& s) { s.synced = false; });
  check_headline("vms_down", [](StatusReport& s) { s.vms[0].state = VmStatus::pending; });
  check_headline("rules_violated", [](StatusReport& s) { s.scheduling.violations.emplace_back(); });
  check_headline("readiness_unverified",
                 [](StatusReport& s) { s.vms[0].readiness->best = Readiness::unknown; });
}

TEST_CASE("web view: the headline claims that all VMs run only if none is stopped") {
  StatusReport status = status_of({vm("a", VmStatus::running), vm("b", VmStatus::migrating)});
  status.nodes.push_back({.name = "n2", .state = NodeStatus::dead});
  CHECK_THAT(headline_of(status), Catch::Contains("all VMs"));
  status.vms[1].state = VmStatus::stopped;
  for (const DesiredState desired : {DesiredState::stopped, DesiredState::unmanaged}) {
    status.vms[1].desired = desired;
    CHECK(headline_code(status) == "node_dead");
    CHECK_THAT(headline_of(status), !Catch::Contains("all VMs"));
    CHECK_THAT(text_at(summary_view(status, true), "detail"), Catch::Contains("1 of 2"));
  }
}

TEST_CASE("web view: the cluster is not called healthy while a VM has a problem") {
  for (const VmStatus state : all_values<VmStatus>()) {
    for (const Health health : all_values<Health>()) {
      for (const DesiredState desired : {DesiredState::running, DesiredState::stopped}) {
        StatusReport status = status_of({vm("a", state)});
        status.vms[0].health = health;
        status.vms[0].desired = desired;
        if (has_problem(row_of(status.vms[0]))) CHECK(headline_code(status) != "healthy");
      }
    }
  }
}

TEST_CASE(
    "web view: the start of another VM does not make a failed or unknown one a starting one") {
  StatusReport status = status_of({vm("a", VmStatus::starting), vm("b", VmStatus::pending)});
  status.operations.push_back({.vm = "a", .node = "n1"});
  CHECK(headline_code(status) == "vms_starting");
  for (const VmStatus state : {VmStatus::failed, VmStatus::stopped, VmStatus::unknown}) {
    status.vms[1].state = state;
    CHECK(headline_code(status) == "vms_down");
  }
}

TEST_CASE("web view: without its alarms, the summary has the same headline") {
  StatusReport status = status_of({vm("a", VmStatus::running)});
  status.alarms.push_back(notice::alarm_node_dead("n2"));
  status.acknowledged.push_back({.record = {.problem = "vm_without_backup"}});
  Json whole = summary_view(status, true);
  CHECK(whole.at("code") == "alarms");
  CHECK(whole.at("tone") == "bad");
  CHECK_FALSE(whole.at("alarms").is_null());
  CHECK_FALSE(whole.at("acknowledged").is_null());
  for (const char* key : {"advice", "alarms", "acknowledged"}) whole[key] = nullptr;
  CHECK(summary_view(status, false) == whole);
}

TEST_CASE("web view: the overview lists the VMs whose problem no alarm explains") {
  StatusReport status = status_of({vm("a", VmStatus::failed), vm("b", VmStatus::pending),
                                   vm("c", VmStatus::running), vm("d", VmStatus::failed)});
  status.alarms.push_back(notice::alarm_vm_failed("a", std::nullopt));
  const Json groups = problems_view(status, 3).at("groups");
  REQUIRE(groups.size() == 2);
  CHECK(groups.at(0).at("names") == Json::array({"d"}));
  CHECK(groups.at(1).at("names") == Json::array({"b"}));
  CHECK(problems_view(status, 1).at("groups").size() == 1);
  CHECK(problems_view(status, 0).is_null());
}

TEST_CASE("web view: the reason of a node is omitted if the reason of its VMs includes it") {
  StatusReport status =
      status_of({vm("a", VmStatus::unknown, notice::alarm_node_lost("n1", reason("y")))});
  status.nodes[0].reason = reason("y");
  CHECK(nodes_view(status).at(0).at("reason").is_null());
  status.nodes[0].reason = reason("z");
  CHECK(nodes_view(status).at(0).at("reason") == notice_view(reason("z")));
}

TEST_CASE("web view: operations with the same node and cause are grouped") {
  StatusReport status;
  const auto start = [&](const char* name, const char* cause) {
    status.operations.push_back({.vm = name, .node = "n4", .cause = reason(cause)});
  };
  start("a", "y");
  start("b", "x");
  start("c", "y");
  const Json groups = operations_view(status);
  REQUIRE(groups.size() == 2);
  CHECK(groups.at(0).at("node") == "n4");
  CHECK(groups.at(0).at("cause") == notice_view(reason("y")));
  CHECK(groups.at(0).at("names") == Json::array({"a", "c"}));
}

TEST_CASE("web view: beyond twelve different reasons, VMs are listed without a reason") {
  StatusReport status = status_of({});
  ForecastReport forecast;
  for (int i = 0; i < 1000; ++i) {
    const std::string name = "vm" + std::to_string(i);
    status.vms.push_back(vm(name, VmStatus::failed, reason(name)));
    forecast.unplaced.push_back({.vm = name, .reason = reason(name)});
  }
  const Json groups = groups_of(status);
  CHECK(groups.size() == 13);
  CHECK(groups.front() == Json{988, "failed", nullptr});
  const Json unplaced = forecast_view(forecast).at("unplaced");
  CHECK(unplaced.size() == 13);
  CHECK(unplaced.back().at("count") == 988);
  CHECK(unplaced.back().value("reason", Json()).is_null());
}

TEST_CASE("web view: a forecast lists the VMs that would leave a drained node or remain on it") {
  ForecastReport forecast;
  forecast.actions.push_back({"web", ActionKind::migrate, "n1", "n2"});
  forecast.actions.push_back({"app", ActionKind::migrate, "n1", "n2"});
  forecast.staying.push_back({"old", "n1", reason("x")});
  const Json view = forecast_view(forecast);
  CHECK(view.at("code") == "staying");
  CHECK(view.at("tone") == "warn");
  const Json& steps = view.at("steps");
  REQUIRE(steps.size() == 2);
  CHECK(steps[0].at("action") == "migrate");
  CHECK(steps[0].at("to") == "n2");
  CHECK(steps[0].at("names") == Json{"web", "app"});
  CHECK(steps[1].at("action") == "stay");
  CHECK(steps[1].at("reason") == notice_view(reason("x")));
}

TEST_CASE("web view: a limit is no code, and has its advice only if the reserve is insufficient") {
  ReserveReport reserve{.required = 1, .tolerated = 1, .ok = true, .capacity = {2, false, true}};
  reserve.limit.reason = reason("advice");
  std::set<std::string> texts;
  for (const LimitCause cause : all_values<LimitCause>()) {
    reserve.limit.cause = cause;
    const Json view = reserve_view(reserve);
    CHECK(text_at(view.at("limit"), "code") == std::string(names_of(cause).code));
    CHECK_THAT(text_at(view, "limit_text"), Catch::Contains(" ") && !Catch::Contains("_"));
    texts.insert(text_at(view, "limit_text"));
  }
  CHECK(texts.size() == all_values<LimitCause>().size());
  reserve.required = 2;
  reserve.ok = false;
  reserve.domains.push_back({.label = "rack", .value = "a", .limit = reserve.limit});
  CHECK(reserve_view(reserve).at("limit_text") == "advice");
  CHECK(reserve_view(reserve).at("blocking").size() == 1);
}

TEST_CASE("web view: states appear as words, and not as their names in the API") {
  StatusReport status = status_of({vm("a", VmStatus::running)});
  status.nodes[0].conditions.push_back({.policy = ConditionPolicy::evacuate_with_restart});
  for (const NodeStatus state : all_values<NodeStatus>()) {
    status.nodes[0].state = state;
    CHECK_FALSE(has_underscore(node_view(status, "n1"), "label"));
    CHECK_FALSE(has_underscore(glance_view(status, StorageReport()).at("nodes"), "text"));
  }
  const Json condition = node_view(status, "n1").at("conditions").at(0);
  for (const char* key : {"kind", "policy"}) CHECK_FALSE(has_underscore(condition, key));

  VmDetails details;
  details.explanation.vm = status.vms[0];
  details.explanation.checks.push_back({.name = "guest_agent"});
  details.declared = ResolvedVm();
  details.declared->health.guest_agent = GuestAgentCheck();
  for (const Health health : all_values<Health>()) {
    details.explanation.vm.health = health;
    const Json view = vm_view(status, details);
    for (const char* key : {"label", "health_text"}) CHECK_FALSE(has_underscore(view, key));
  }
  const Json check = vm_view(status, details).at("check_results").at(0);
  CHECK(check.at("kind") == "guest_agent");
  for (const char* key : {"title", "kind_text"}) CHECK_FALSE(has_underscore(check, key));
}

TEST_CASE("web view: the pages of the table list each VM once, in the order of a column") {
  StatusReport status = status_of({});
  std::vector<std::string> expected;
  for (int i = 0; i < 250; ++i) {
    status.vms.push_back(vm("vm" + std::to_string(i * 7 % 250), VmStatus::running));
    expected.push_back("vm" + std::to_string(i));
  }
  for (const bool descending : {false, true}) {
    std::vector<std::string> all;
    for (std::size_t page = 1; page <= 3; ++page) {
      const auto listed = listed_vms(status, {}, {"name", descending, page});
      all.insert(all.end(), listed.begin(), listed.end());
    }
    CHECK(all == expected);
    std::ranges::reverse(expected);
  }
  CHECK(listed_vms(status, {}, {"name", false, 99}).size() == 50);
  status.vms[200].state = VmStatus::failed;
  CHECK(listed_vms(status, {}).front() == status.vms[200].name);
  const std::set<std::string> selected{"vm10", "vm9"};
  CHECK(listed_vms(status, {}, {}, &selected) == std::vector<std::string>{"vm9", "vm10"});
}

TEST_CASE("web view: the filters ignore case and surrounding blanks") {
  StatusReport status = status_of({vm("Web1", VmStatus::running), vm("db", VmStatus::failed)});
  status.vms[1].node = "";
  for (const VmFilter& filter :
       {VmFilter{.name = " wEB "}, VmFilter{.node = "N1\t"}, VmFilter{.state = " Running"}}) {
    CHECK(listed_vms(status, filter) == std::vector<std::string>{"Web1"});
  }
  CHECK(listed_vms(status, {" ", " ", " "}).size() == 2);
  CHECK(listed_vms(status, {.name = "w eb"}).empty());
  CHECK(listed_vms(status, {.node = "n"}).empty());
  const Json form = filter_view(status, {.node = " N1", .state = "RUNNING "});
  CHECK(form.at("hosts").at(0).at("selected") == true);
  CHECK(form.at("states").at(0).at("selected") == true);
}

TEST_CASE("web view: a typed name means the VM with the same case, or else one with another") {
  const std::vector<VmReport> vms{vm("Web", VmStatus::running), vm("db", VmStatus::running),
                                  vm("web", VmStatus::running)};
  CHECK(resolve_typed_name(" DB ", vms) == "db");
  CHECK(resolve_typed_name("web ", vms) == "web");
  CHECK(resolve_typed_name(" Deleted ", vms) == "Deleted");
  CHECK(resolve_typed_name(" ", vms).empty());
}

TEST_CASE("web view: a long list of names in a sentence ends with a count") {
  CHECK(prose_list({"a"}) == "a");
  CHECK(prose_list({"a", "b", "c"}) == "a, b and c");
  CHECK(prose_list(std::vector<std::string>(9, "a")) == "a, a, a, a, a, a, a and 2 more");
}

}  // namespace view_test
