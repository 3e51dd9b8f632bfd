// What a principal that is limited by labels reads, through serve_query().
#include "clusterd/runtime/read_filter.h"

#include <chrono>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/adapters/history/history_file.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/engine/admin/status/alarms.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/renames.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/site_status.h"
#include "clusterd/notices/storage.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/notices/vm.h"
#include "clusterd/runtime/limited_reports.h"
#include "clusterd/runtime/read_requests.h"
#include "clusterd/runtime/state_reader.h"
#include "tests/support/backup_records.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/mirror_records.h"
#include "tests/support/plan_records.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::read_filter_test {
namespace {

using Names = std::vector<std::string>;

RoleBinding role_for(const std::string& team, Role role = Role::reader) {
  return {role, LabelSelector{{"team", {team}}}};
}

// shop-web waits, because its rule excludes the only node that it may use.
struct Teams {
  Teams() {
    cluster.node("n1").node("n2").node("n3");
    cluster.vm("shop-db", {.on = "n1"}).vm("bank-db", {.on = "n1"}).vm("db", {.on = "n2"});
    cluster.vm("shop-web", {.placement = {.allow = {"n1"}, .anti_affinity = {"bank-db"}}});
    state.config.profiles["shop"].labels.emplace()["team"] = "shop";
    state.config.profiles["bank-vms"].labels.emplace()["team"] = "bank";
    state.config.cluster.access_groups["bank-team"] = role_for("bank");
    state.config.storage["pool"].directory = "/srv/pool";
    FailoverRecord& failover = state.failovers[1];
    for (const std::string name : {"shop-db", "shop-web", "bank-db"}) {
      cluster.declaration(name).profile = name == "bank-db" ? "bank-vms" : "shop";
      const VmId id = cluster.vm_id(name);
      record(state, EventKind::vm_running, NodeId(1), id, notice::external_message(name));
      state.volumes.records.insert_or_assign({"pool", name + "-vda"}, {"/srv/pool/" + name, name});
      state.tasks.ended.push_back({.id = {{Epoch(1), LogIndex(state.tasks.ended.size() + 1)}},
                                   .kind = TaskKind::start,
                                   .subject = name,
                                   .vm = id,
                                   .result = TaskResult{},
                                   .ended = state.time});
      failover.vms[id].from = cluster.host("n1");
      failover.names[id] = name;
    }
    record(state, EventKind::configuration, NodeId(1), std::nullopt,
           notice::config_changed(2, "deleted bank-old"));
  }

  ControlReply ask(const ControlRequest& request, const Bindings& bindings,
                   Archive* archive = nullptr) {
    LocalView local;
    local.in_view = local.quorate = local.active = true;
    local.node = NodeId(1);
    return serve_query(request, state, local, state.time, reserve, archive, nullptr, bindings);
  }

  [[nodiscard]] Notice concealed(Notice given) const {
    ReadFilter(state, shop).conceal(given);
    return given;
  }

  test::ClusterBuilder cluster;
  ClusterState& state = cluster.state();
  ReserveWatch reserve;
  const Bindings shop{role_for("shop")};
};

bool has(const ControlReply& reply, const char* text) {
  return reply.payload.find(text) != std::string::npos;
}

TEST_CASE_METHOD(Teams, "limited reads: each reply has the own VMs, and no name of another") {
  const std::vector<ControlRequest> requests{
      GetStatus{},           GetStatus{true}, GetVms{},         GetConfiguration{},
      ExplainVm{"shop-web"}, GetHistory{},    GetFailovers{},   GetTasks{},
      GetTasks{{}, true},    GetStorage{},    GetStorage{true}, WhatIf{.down = {"n1"}}};
  for (const ControlRequest& request : requests) {
    const ControlReply limited = ask(request, shop);
    INFO("request " << request.index() << ": " << limited.payload);
    CHECK(has(limited, "shop-"));
    CHECK_FALSE(has(limited, "bank-"));
    CHECK(has(ask(request, {}), "bank-db"));
  }
  CHECK(has(ask(ExplainVm{"shop-web"}, shop), "anti-affinity with [hidden]"));
  CHECK(has(ask(GetStatus{}, shop), "\"n3\""));
}

TEST_CASE_METHOD(Teams, "limited reads: another team's VM or task is like a missing one") {
  for (const std::string name : {"bank-db", "missing"}) {
    const std::vector<ControlRequest> requests{ExplainVm{name}, GetSnapshots{name}, GetVms{name}};
    for (const ControlRequest& request : requests) {
      CHECK(ask(request, shop).notices.at(0) == notice::unknown_vm(name));
    }
    CHECK(ReadFilter(state, shop).unknown_subject(OpenConsole{name}) == notice::unknown_vm(name));
  }
  CHECK(ask(GetHistory{.vm = "bank-db"}, shop).payload ==
        ask(GetHistory{.vm = "missing"}, shop).payload);
  CHECK(ask(GetTasks{state.tasks.ended.front().id}, shop).code == ReplyCode::done);
  CHECK(ask(GetTasks{state.tasks.ended.back().id}, shop).code == ReplyCode::rejected);
  CHECK(ask(ExportConfiguration{}, shop).notices.at(0) == notice::access_denied);
}

TEST_CASE_METHOD(Teams, "limited reads: the description of an own VM names no other") {
  cluster.declaration("shop-db").policy.description = "replica of bank-db";
  const ControlReply reply = ask(ExplainVm{"shop-db"}, shop);
  CHECK(has(reply, "replica of"));
  CHECK_FALSE(has(reply, "bank"));

  const LocalView local{.in_view = true, .quorate = true, .active = true};
  StateReader reader(state, local, state.time, reserve, shop);
  CHECK(std::get<VmDetails>(reader.vm("shop-db")).declared->description == "replica of [hidden]");
}

TEST_CASE_METHOD(Teams, "limited reads: the roles of several groups add up") {
  const RoleBinding own = role_for("shop", Role::operator_);
  CHECK(has(ask(GetStatus{}, {own, RoleBinding{Role::reader}}), "\"db\""));
  const ControlReply both = ask(GetStatus{}, {own, role_for("bank")});
  CHECK(has(both, "bank-db"));
  CHECK_FALSE(has(both, "\"db\""));
}

TEST_CASE_METHOD(Teams, "limited reads: a notice loses other, deleted and former names") {
  state.former_names.push_back({cluster.vm_id("bank-db"), "ledger", 1});
  state.former_names.push_back({cluster.vm_id("shop-db"), "store", 1});
  for (const char* name : {"bank-db", "deleted", "ledger", "old-shop-db"}) {
    CHECK(concealed(notice::excluded_anti_affinity(name)) ==
          notice::excluded_anti_affinity(kHiddenName));
  }
  const Notice renamed = notice::vm_renamed("store", "shop-db");
  CHECK(concealed(renamed) == renamed);
  CHECK(concealed(notice::external_message("shop-db: '/srv/ledger-vda.img' is used by db")) ==
        notice::external_message("shop-db: '[hidden]' is used by [hidden]"));
  CHECK(concealed(notice::vm_duplicate("shop-db", "n1", "n2")) ==
        notice::vm_duplicate("shop-db", "n1", "n2"));
}

TEST_CASE_METHOD(Teams, "limited reads: an alarm about several VMs keeps the reader's") {
  const Notice mixed = notice::alarm_no_heartbeat(Names{"bank-db", "shop-db", "db"});
  const Notice others = notice::alarm_no_heartbeat(Names{"bank-db", "db"});
  CHECK(concealed(mixed) == notice::alarm_no_heartbeat(Names{"shop-db"}));
  CHECK(concealed(others) == notice::alarm_no_heartbeat(Names{"[hidden]"}));
  CHECK_FALSE(ReadFilter(state, shop).is_about_others(mixed));
  CHECK(ReadFilter(state, shop).is_about_others(others));
}

TEST_CASE_METHOD(Teams, "limited reads: an alarm reaches a team whose VM it does not name") {
  StatusReport report;
  RecoveryPlanReport& plan = report.disaster_recovery.plans.emplace_back();
  plan.name = "all";
  for (const char* name : {"a", "b", "c", "d", "e", "f", "g", "h", "shop-db"}) {
    VmBackupReport& vm = report.backups.vms.emplace_back();
    vm.name = name;
    vm.backup.state = BackupStatus::no_policy;
    plan.vms.push_back({"all", name, ReplicaCondition::missing});
  }
  report.alarms = vm_list_alarms(state, report);
  report.alarms.push_back(notice::alarm_replica_missing("all", "a", 9, std::nullopt));
  StatusReport unaffected = report;
  narrow_alarms(ReadFilter(state, {role_for("bank")}), state, unaffected);
  CHECK(unaffected.alarms.empty());
  narrow_alarms(ReadFilter(state, shop), state, report);
  REQUIRE(report.alarms.size() == 2);
  CHECK(report.alarms[0] == notice::alarm_vm_without_backup(Names{"shop-db"}, std::nullopt));
  CHECK(report.alarms[1] ==
        notice::alarm_replica_missing("all", "shop-db", std::nullopt, std::nullopt));
}

TEST_CASE_METHOD(Teams, "limited reads: the archive is searched past the events of others") {
  const test::TemporaryFolder folder;
  const auto archive = history::HistoryFile::open(folder.path + "/history.sqlite").value();
  state.history = decltype(state.history)();
  std::vector<HistoryLine> lines;
  const auto add = [&](const std::string& vm, const Notice& what) {
    const HistoryEvent event{.sequence = lines.size() + 1, .vm = cluster.vm_id(vm), .notice = what};
    lines.push_back(history_line(state, event));
  };
  add("shop-db", notice::external_message("before the rename"));
  state.former_names.push_back({cluster.vm_id("bank-db"), "shop-db", 2});
  add("shop-db", notice::external_message("booted"));
  add("shop-db", notice::excluded_anti_affinity("bank-old"));
  for (int i = 0; i < 100; ++i) add("bank-db", notice::external_message("bank-db"));
  REQUIRE(archive->store(lines).ok());
  state.next_event = lines.size() + 1;
  for (const std::uint64_t newest : {0U, 2U, 50U}) {
    const ControlReply reply = ask(GetHistory{.newest = newest}, shop, archive.get());
    const auto page = nlohmann::json::parse(reply.payload);
    REQUIRE(page.at("events").size() == 2);
    CHECK(page.at("events").at(0).at("message").get<std::string>() == "booted");
    CHECK(page.at("events").at(1).at("code").get<std::string>() == "access_event_hidden");
    CHECK_FALSE(page.at("more").get<bool>());
    CHECK_FALSE(has(reply, "bank-"));
  }
}

TEST_CASE_METHOD(Teams, "limited reads: only the first limited role causes a warning") {
  const CredentialCommand limited{"ci", {.binding = role_for("shop")}};
  CHECK(has_limited_principal(state));
  CHECK_FALSE(adds_first_limit(state, limited));
  state.config.cluster.access_groups.clear();
  CHECK(adds_first_limit(state, limited));
  CHECK_FALSE(adds_first_limit(state, CredentialCommand{"ci"}));
  state.credentials["ci"] = {.binding = role_for("shop"), .expires = ClusterTime{}};
  CHECK(has_limited_principal(state));
}

// Each team has one object of each kind, in a condition that raises an alarm where there is one.
// Their names contain no name of a VM. The plan "both" and the resource "common-fs" are shared.
struct TeamObjects : Teams {
  TeamObjects() {
    view.in_view = view.quorate = view.active = true;
    view.node = NodeId(1);
    for (const std::string team : {"shop", "bank"}) {
      for (const std::string& vm : {team + "-spare", team + "-alone"}) {
        cluster.vm(vm).declaration(vm).profile = team == "bank" ? "bank-vms" : "shop";
      }
      add_plan(team + "-plan", {{team + "-alone", Duration(60'000)}});
      add_storage(team, team + "-db");
      add_backups(team, team + "-db");
    }
    add_plan("both", {{"shop-spare", Duration(60'000)}, {"bank-spare", Duration(90'000)}});
    Configuration& config = state.config;
    const std::string users = "for shop-db and bank-db";
    config.recovery_plans.at("both").after_start["bank-spare"] = {"/usr/bin/bank-dns"};
    config.recovery_plans.at("both").description = users;
    config.resources["common-fs"].agent = "ocf:heartbeat:Filesystem";
    config.resources["common-fs"].description = users;
    config.mirrors["shop-mirror"].description = users;
    config.repositories["vault"].description = users;
    config.storage["pool"].description = users;
    cluster.node_declaration("n1").description = users;
  }

  // This site is the standby. The replicas are late, and the last test has failed.
  void add_plan(const std::string& name, const std::map<std::string, Duration>& ages) {
    const LocalView observed = test::add_standby_plan(cluster, ages);
    view.replication.insert(observed.replication.begin(), observed.replication.end());
    test::add_plan_test(state, SiteTestOutcome::failed);
    state.sites.tests.at("shop").last->result.detail =
        DisplayText(ages.begin()->first + " did not boot");
    const auto give_name = [&name](auto& plans) {
      auto entry = plans.extract("shop");
      entry.key() = name;
      plans.insert(std::move(entry));
    };
    give_name(state.config.recovery_plans);
    give_name(state.sites.plans);
    give_name(state.sites.tests);
    add_ended_task(TaskKind::plan_test, name);
  }

  void add_storage(const std::string& team, const std::string& vm) {
    Mirror& mirror = test::add_mirror(cluster, team + "-mirror", "n1", "n2", vm);
    test::make_stale(mirror, NodeId(2), state.time);
    add_ended_task(TaskKind::verify, team + "-mirror");
    const VolumeName volume{"pool", team + "-volume"};
    state.volumes.records.insert_or_assign(volume, {"/srv/pool/" + volume.name, vm});
    add_ended_task(TaskKind::create_volume, volume.str());
    state.config.resources[team + "-fs"].agent = "ocf:heartbeat:Filesystem";
    cluster.declaration(vm).policy.resources = Names{team + "-fs", "common-fs"};
    HeldResource& held = cluster.node_state("n1").resources[team + "-fs"];
    held.state = ResourceState::failed;
    held.problem = DisplayText("cannot mount /mnt/" + team + "-files");
  }

  // One backup has failed, and the next one is running.
  void add_backups(const std::string& team, const std::string& vm) {
    const ClusterTime started = state.time + -Duration(120'000);
    BackupOutcome failed = test::backup_outcome(cluster, BackupJobKind::backup, vm, started,
                                                BackupError::scratch_full);
    failed.result.detail = DisplayText(team + "-scratch is full");
    VmBackups& backups = test::declare_backups(cluster, vm, std::chrono::hours(1), started);
    backups.backup.failure = failed;
    backups.backup.failures = 1;
    Task& ended = add_ended_task(TaskKind::backup, vm);
    ended.vm = failed.task.vm;
    ended.job = failed;
    const OpId op{Epoch(1), LogIndex(100 + state.backups.jobs.size())};
    BackupJob& job = state.backups.jobs[op];
    job.task = failed.task;
    job.run = BackupRun{.executor = cluster.host("n1"), .since = state.time};
    const TaskId id{op};
    state.tasks.open[id] = {.id = id,
                            .kind = TaskKind::backup,
                            .subject = vm,
                            .vm = failed.task.vm,
                            .since = state.time,
                            .status = TaskStatus{TaskActivity::running, {}, NodeId(1)}};
    const DiskSnapshot snapshot{.id = "0123456789abcdef", .name = team + "-snapshot"};
    state.backups.snapshots.insert_or_assign(cluster.vm_id(vm),
                                             std::vector<DiskSnapshot>(1, snapshot));
  }

  Task& add_ended_task(TaskKind kind, const std::string& subject) {
    state.tasks.ended.push_back({.id = {{Epoch(1), LogIndex(state.tasks.ended.size() + 1)}},
                                 .kind = kind,
                                 .subject = subject,
                                 .result = TaskResult{},
                                 .ended = state.time});
    return state.tasks.ended.back();
  }

  // Returns the payload, and the arguments of the notices.
  std::string text_of(const ControlRequest& request, const Bindings& bindings) {
    const ControlReply reply =
        serve_query(request, state, view, state.time, reserve, nullptr, nullptr, bindings);
    std::string text = reply.payload;
    for (const Notice& one : reply.notices) {
      for (const NoticePart& part : one.parts) text.append(" ").append(std::string_view(part.text));
    }
    return text;
  }

  // An administrator sees the `objects` of both teams, and the shop only its own.
  void check_reply(const ControlRequest& request, const Names& objects) {
    const std::string limited = text_of(request, shop);
    const std::string whole = text_of(request, {});
    INFO("request " << request.index() << ": " << limited);
    CHECK(limited.find("bank-") == std::string::npos);
    for (const std::string& object : objects) {
      INFO(object);
      CHECK(limited.find("shop-" + object) != std::string::npos);
      CHECK(whole.find("shop-" + object) != std::string::npos);
      CHECK(whole.find("bank-" + object) != std::string::npos);
    }
  }

  LocalView view;
};

TEST_CASE_METHOD(TeamObjects, "limited reads: each reply has only the objects of the own VMs") {
  for (const bool binary : {false, true}) {
    check_reply(GetStatus{binary}, {"mirror", "fs", "files", "plan", "spare", "alone", "scratch"});
    check_reply(GetTasks{{}, binary}, {"mirror", "volume", "plan", "db"});
    check_reply(GetStorage{binary}, {"volume"});
    check_reply(GetSnapshots{"", binary}, {"snapshot"});
  }
  check_reply(GetConfiguration{}, {"mirror", "fs", "plan", "spare", "alone"});
  check_reply(GetVms{}, {"db", "spare", "alone"});
  check_reply(GetHistory{}, {"db"});
  check_reply(GetFailovers{}, {"db"});
  check_reply(WhatIf{.down = {"n1"}}, {"db"});
  check_reply(WhatIf{.site = "north"}, {"spare", "alone"});
  check_reply(CheckPlan{"both"}, {"spare"});
  for (const char* vm : {"shop-db", "shop-spare"}) check_reply(ExplainVm{vm}, {});
  CHECK(text_of(ExplainVm{"shop-db"}, shop).find("shop-mirror") != std::string::npos);
}

TEST_CASE_METHOD(TeamObjects, "limited reads: shared objects remain, without the other team") {
  const auto config = nlohmann::json::parse(text_of(GetConfiguration{}, shop));
  CHECK(config.at("recovery_plans").at("both").at("vms").get<Names>() == Names{"shop-spare"});
  CHECK(config.at("resources").at("common-fs").at("description").get<std::string>() ==
        "for shop-db and [hidden]");
  const auto status = nlohmann::json::parse(text_of(GetStatus{}, shop));
  CHECK(status.at("mirrors").size() == 1);
  CHECK(status.at("resources").size() == 2);
  CHECK(status.at("backups").at("jobs").size() == 1);
  const auto& recovery = status.at("disaster_recovery");
  CHECK(recovery.at("sites").size() == 1);
  REQUIRE(recovery.at("plans").size() == 2);
  for (const auto& plan : recovery.at("plans")) CHECK(plan.at("vms").size() == 1);
}

TEST_CASE_METHOD(TeamObjects, "limited reads: another team's plan is like a missing one") {
  for (const std::string name : {"bank-plan", "missing"}) {
    CHECK(ask(CheckPlan{name}, shop).notices.at(0) == notice::plan_not_declared(name));
  }
  assume_ownership(state, "bank-plan");
  const WhatIf own_site{.site = state.name};
  CHECK(ask(own_site, shop).notices.at(0) == notice::plan_none_owned);
  assume_ownership(state, "shop-plan");
  check_reply(own_site, {"plan"});
}

TEST_CASE_METHOD(TeamObjects, "limited reads: an overdue task of another team raises no alarm") {
  const ReadFilter filter(state, shop);
  const auto is_hidden = [&filter](const char* subject) {
    return filter.is_about_others(
        notice::alarm_task_overdue("1.1", "task", subject, notice::external_message("waits")));
  };
  for (const char* subject : {"bank-mirror", "bank-plan", "pool/bank-volume", "bank-db"}) {
    INFO(subject);
    CHECK(is_hidden(subject));
  }
  for (const char* subject : {"shop-mirror", "both", "pool/shop-volume", "shop-db", "n1"}) {
    INFO(subject);
    CHECK_FALSE(is_hidden(subject));
  }
}

}  // namespace
}  // namespace clusterd::read_filter_test
