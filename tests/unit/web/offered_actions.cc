// Tests that a page offers only the actions that its reader may use, and that would be accepted.
#include <regex>
#include <set>
#include <tuple>

#include "clusterd/notices/admin.h"
#include "clusterd/runtime/command_check.h"
#include "clusterd/runtime/state_reader.h"
#include "clusterd/web/api.h"
#include "clusterd/web/page.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/plan_records.h"

namespace offered_actions_test {

using namespace clusterd;
using namespace clusterd::test;
using Verbs = std::set<std::string>;

namespace {

struct Console {
  Console() {
    cluster.node("n1").node("n2").node("n3").vm("own", {.on = "n1"}).vm("other", {.on = "n2"});
    cluster.declaration("own").policy.labels.emplace()["team"] = "shop";
    local.in_view = local.quorate = local.active = true;
    local.node = cluster.node_id("n1");
  }

  void log_in(Role role, LabelSelector selector = {}) {
    reader = Principal{"user ann", {RoleBinding{role, std::move(selector)}}};
  }

  StateReader reports() {
    const ClusterState& state = cluster.state();
    return StateReader(state, local, state.time, reserve, reader ? reader->bindings : Bindings{});
  }

  std::vector<CommandForecast> forecast(VmCommandKind kind, const Verbs& vms,
                                        Duration budget = std::chrono::hours(1)) {
    std::vector<ControlRequest> commands;
    for (const std::string& vm : vms) {
      commands.emplace_back(VmCommand{.name = vm, .kind = kind, .wait = false, .as_task = true});
    }
    const ClusterState& state = cluster.state();
    return forecast_commands(commands, state, local, state.time, nullptr, nullptr, budget);
  }

  std::string html(const std::string& path, web::Parameters query = {}) {
    HttpRequest request;
    request.path = path;
    request.query = std::move(query);
    if (reader) request.bindings = reader->bindings;
    StateReader source = reports();
    return page.get(request, source).body;
  }

  Verbs offered(const std::string& path) {
    const std::regex button(R"(id="action/[^/]*/[^/]*/([a-z-]*))");
    std::string rest = html(path);
    Verbs verbs;
    for (std::smatch match; std::regex_search(rest, match, button); rest = match.suffix()) {
      verbs.insert(match.str(1));
    }
    return verbs;
  }

  ClusterBuilder cluster;
  LocalView local;
  ReserveWatch reserve;
  std::optional<Principal> reader;
  web::Page page{"n1", true};
};

const Verbs kOfRunningVm{"console", "migrate", "power-off", "restart", "stop"};

bool is_accepted(const CommandForecast& forecast) {
  return !forecast.reply.payload.empty();
}

}  // namespace

TEST_CASE_METHOD(Console, "offered actions: they follow the role and its labels") {
  CHECK(offered("/vms/own") == kOfRunningVm);
  log_in(Role::reader);
  CHECK(offered("/vms/own").empty());
  CHECK_THAT(html("/vms"), !Catch::Contains(R"(id="selection")"));
  log_in(Role::operator_, {{"team", Verbs{"shop"}}});
  CHECK(offered("/vms/own") == kOfRunningVm);
  CHECK(offered("/vms/other").empty());
  CHECK(offered("/nodes/n1").empty());
  CHECK_THAT(html("/vms"), Catch::Contains("Select own") && !Catch::Contains("Select other"));
  log_in(Role::operator_);
  CHECK(offered("/vms/other") == kOfRunningVm);
  CHECK(offered("/nodes/n1") == Verbs{"drain"});
}

TEST_CASE_METHOD(Console, "offered actions: only an administrator may use an unmanaged VM") {
  cluster.command("own", DesiredState::unmanaged);
  CHECK(reports().ask(OpenConsole{"own"}).payload == "administrator");
  log_in(Role::operator_);
  CHECK(offered("/vms/own").empty());
  log_in(Role::administrator);
  CHECK(offered("/vms/own") == Verbs{"console"});
}

TEST_CASE_METHOD(Console, "offered actions: a snapshot needs a disk") {
  cluster.declaration("own").domain.devices["disk/vda"].writes = "/srv/own.qcow2";
  CHECK(offered("/vms/own").contains("snapshot"));
  CHECK(cluster.state().backups.jobs.empty());
}

TEST_CASE_METHOD(Console, "offered actions: a VM that cannot move has no button to migrate") {
  if (GENERATE(false, true)) {
    cluster.declaration("own").policy.migration = MigrationPolicy::never;
  } else {
    cluster.declaration("own").policy.placement.emplace().allow = {"n1"};
  }
  CHECK(offered("/vms/own") == Verbs{"console", "power-off", "restart", "stop"});
  CHECK_THAT(html("/vms/own"), Catch::Contains(R"(data-refusal="migrate_no_target")"));
  CHECK_THAT(html("/confirm/vms/own/migrate"), Catch::Contains("data-impossible"));
  CHECK_THAT(html("/confirm/vms", {{"action", "migrate"}, {"vm", "own"}, {"vm", "other"}}),
             Catch::Contains(R"(data-path="/vms/other/migrate")") &&
                 !Catch::Contains(R"(data-path="/vms/own/migrate")"));
  // The cause could name the VM of another team.
  log_in(Role::operator_, {{"team", Verbs{"shop"}}});
  CHECK_THAT(html("/vms/own"), !Catch::Contains("data-refusal"));
}

TEST_CASE_METHOD(Console, "offered actions: a held VM and a replica cannot be started") {
  cluster.vm("idle").command("idle", DesiredState::stopped);
  CHECK(offered("/vms/idle") == Verbs{"start"});
  if (GENERATE(false, true)) {
    cluster.vm_state("idle").hold.emplace().source = cluster.node_id("n2");
  } else {
    std::ignore = add_standby_plan(cluster, {{"idle", Duration(0)}});
  }
  CHECK_FALSE(offered("/vms/idle").contains("start"));
}

TEST_CASE_METHOD(Console, "offered actions: a node without quorum has none") {
  local.quorate = false;
  for (const char* path : {"/vms/own", "/nodes/n2"}) CHECK(offered(path).empty());
  CHECK_THAT(html("/vms"), !Catch::Contains(R"(id="selection")"));
}

TEST_CASE_METHOD(Console, "offered actions: a selection can be backed up only with a repository") {
  CHECK_THAT(html("/vms"), !Catch::Contains(R"(value="backup")"));
  cluster.state().config.repositories["vault"].location = "/srv/vault";
  CHECK_THAT(html("/vms"), Catch::Contains(R"(value="backup")"));
}

TEST_CASE_METHOD(Console, "offered actions: a guest that ignores its shutdown can be powered off") {
  cluster.command("own", DesiredState::stopped);
  CHECK(offered("/vms/own").contains("power-off"));
  CHECK_THAT(html("/confirm/vms/own/power-off"),
             Catch::Contains(R"(data-code="data_lost")") && !Catch::Contains("data-impossible"));
}

TEST_CASE_METHOD(Console, "offered actions: a screen needs VNC") {
  const std::string type = GENERATE(as<std::string>{}, "vnc", "spice");
  cluster.state().config.domain_xml[Digest{}] =
      "<domain><devices><graphics type='" + type + "'/></devices><title>vnc</title></domain>";
  CHECK(offered("/vms/own").contains("console") == (type == "vnc"));
}

TEST_CASE_METHOD(Console, "offered actions: a refusal names no option of clusterctl") {
  cluster.node_state("n3").maintenance = true;
  CHECK_THAT(html("/nodes/n2"), Catch::Contains(R"(data-refusal="drain_would_lose_quorum")") &&
                                    !Catch::Contains("--force"));
}

TEST_CASE_METHOD(Console, "forecast of actions: the reserve counts the earlier starts") {
  for (const char* name : {"a", "b", "c"}) {  // two nodes can run only two of them
    cluster.vm(name, {.memory = gib(40)}).command(name, DesiredState::stopped);
  }
  CHECK(is_accepted(forecast(VmCommandKind::start, {"c"}).at(0)));
  const auto all = forecast(VmCommandKind::start, {"a", "b", "c"});
  CHECK(is_accepted(all.at(1)));
  CHECK(web::rejection_of(all.at(2).reply) == notice::command_vm_admission);
  CHECK(forecast(VmCommandKind::start, {"a", "b", "c"}, Duration(0)).at(2).skipped_admission);

  cluster.command("a", DesiredState::running).run("a", "n1");
  cluster.command("b", DesiredState::running).run("b", "n2");
  CHECK_THAT(html("/confirm/vms", {{"action", "start"}, {"vm", "c"}}),
             Catch::Contains(R"(data-code="skipped")"));
}

TEST_CASE_METHOD(Console, "forecast of actions: an earlier migration takes room, and frees none") {
  cluster.vm("a", {.on = "n1", .memory = gib(40)}).vm("b", {.on = "n2", .memory = gib(40)});
  CHECK(forecast(VmCommandKind::migrate, {"b"}).at(0).target == "n3");
  const auto both = forecast(VmCommandKind::migrate, {"a", "b"});
  CHECK(both.at(0).target == "n3");
  CHECK(web::rejection_of(both.at(1).reply) == notice::migrate_no_target);
}

TEST_CASE_METHOD(Console, "forecast of actions: an affinity group gets one target") {
  cluster.vm("twin", {.on = "n1"});
  cluster.declaration("twin").policy.placement.emplace().affinity = {"own"};
  const auto both = forecast(VmCommandKind::migrate, {"own", "twin"});
  CHECK(is_accepted(both.at(1)));
  CHECK(both.at(1).follows);
  CHECK(both.at(1).target == both.at(0).target);
  CHECK_THAT(html("/confirm/vms", {{"action", "migrate"}, {"vm", "own"}, {"vm", "twin"}}),
             Catch::Contains(R"(/twin/migrate" data-to=")" + both.at(0).target));
}

}  // namespace offered_actions_test
