// Tests that every problem on the page has a runbook and a command.
#include "clusterd/web/advice.h"

#include <filesystem>
#include <fstream>
#include <regex>
#include <set>

#include "clusterd/notices/alarms.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/tasks.h"
#include "clusterd/web/view_actions.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace advice_test {

using namespace clusterd;
using namespace clusterd::web;

namespace {

// An alarm is a notice that is named so, or that the engine adds to a list of alarms.
std::set<std::string> alarm_codes() {
  // These reach the list through a variable, so the search below cannot find them.
  std::set<std::string> codes{
      "after_start_failed",     "backup_failing",       "backup_job_overdue",
      "backup_never_succeeded", "backup_overdue",       "cluster_disarmed",
      "cluster_shut_down",      "disk_io_failing",      "disk_io_hung",
      "hung_io_undetectable",   "http_listen_failed",   "nfs_lock_permanent",
      "plan_awaits_site",       "rbd_blocklist_denied", "rbd_client_unidentified",
      "rbd_release_failed",     "resource_failed",      "resource_stop_failed",
      "site_listen_failed",     "nfs_release_failed"};
  for (const NoticeDefinition& notice : notice_catalog()) {
    if (notice.code.starts_with("alarm_")) codes.emplace(notice.code);
  }
  const std::regex notice(R"(notice::(\w+))");
  const std::string engine = test::source_file("clusterd/engine");
  for (const auto& entry : std::filesystem::recursive_directory_iterator(engine)) {
    if (entry.path().extension() != ".cc") continue;
    std::ifstream file(entry.path());
    for (std::string statement; std::getline(file, statement, ';');) {
      if (statement.find("#include") != statement.npos) continue;  // may name alarms.h
      const std::size_t at = statement.find("alarms.");
      if (at == statement.npos) continue;
      statement.erase(0, at);
      for (std::smatch match; std::regex_search(statement, match, notice);) {
        codes.insert(match[1]);
        statement = match.suffix();
      }
    }
  }
  return codes;
}

// Returns the messages of each group in the variable `alarms`.
std::vector<std::vector<std::string>> messages_in(const Json& alarms) {
  std::vector<std::vector<std::string>> groups;
  for (const Json& entry : alarms.at("expanded_alarms")) {
    auto& messages = groups.emplace_back(1, text_at(entry, "message"));
    for (const Json& related : entry.at("related")) messages.push_back(text_at(related, "message"));
  }
  return groups;
}

// Every command is possible for an operator. It has no reports.
class PermissiveReader final : public ReportReader {
 public:
  ControlReply ask(const ControlRequest&) override { return {ReplyCode::usage, {}, "operator"}; }
  std::vector<CommandForecast> forecast_commands(const std::vector<ControlRequest>& commands,
                                                 Duration&) override {
    return {commands.size(), CommandForecast{ask(GetStatus{})}};
  }
  std::optional<Notice> outdated() override { return std::nullopt; }
  std::shared_ptr<const StatusReport> status() override { return std::make_shared<StatusReport>(); }
  StatusReport nodes() override { return {}; }
  Found<VmDetails> vm(const std::string&) override { return Notice(); }
  Found<std::set<std::string>> select_vms(const std::string&) override { return Notice(); }
  StorageReport storage() override { return {}; }
  StorageReport pools() override { return {}; }
  TaskListReport tasks() override { return {}; }
  Found<SnapshotListReport> snapshots(const std::string&) override { return Notice(); }
  FailoverList failovers() override { return {}; }
  Found<HistoryLines> history(const GetHistory&) override { return Notice(); }
  Found<ForecastReport> what_if(const WhatIf&) override { return Notice(); }
};

// Returns the advice for this command, as the page of the VM "here" would show it.
Json linked(const std::string& command, bool with_actions = true) {
  Json view{{"advice", {{"runbook", "r"}, {"command", command}}}};
  PermissiveReader reader;
  ActionChecks checks(reader);
  link_advice(view, "/vms/here", with_actions ? &checks : nullptr);
  return view.at("advice");
}

}  // namespace

TEST_CASE("web advice: every alarm has advice, and its command uses only the alarm's arguments") {
  const auto codes = alarm_codes();
  CHECK(codes.contains("storage_lost"));  // only the search finds this one
  for (const std::string& code : codes) {
    INFO("clusterd/notices/alarms.cc needs an entry for " << code);
    const NoticeDefinition* notice = find_notice(code);
    REQUIRE(notice != nullptr);
    std::map<std::string, std::string> arguments;
    for (const std::string& parameter : notice->parameters) arguments[parameter] = "x";
    CHECK_FALSE(advice_view(code, arguments).is_null());
    for (const AlarmType& advice : alarm_types()) {
      if (advice.code != code) continue;
      const std::string expected =
          std::regex_replace(advice.command, std::regex(R"(\{\w+\})"), "x");
      CHECK(advice_view(code, arguments).at("command") == expected);
    }
  }
}

TEST_CASE("web advice: the name of an alert leads to its section of a runbook") {
  for (const AlarmType& type : alarm_types()) {
    const std::string alert = std::string("Clusterd") + type.runbook;
    INFO(alert);
    CHECK(runbook_html(alert).find(" autofocus>" + alert + "</h2>") != std::string::npos);
  }
  for (const char* name : {"", "Clusterd", "ClusterdNode", "NodeLost", "Find the cause"}) {
    INFO(name);
    CHECK(runbook_html(name).empty());
  }
}

TEST_CASE("web advice: every runbook is embedded, and links only to sections of runbooks") {
  const std::regex link("href=\"([^\"#]*)#?([^\"]*)");
  for (const auto& file : std::filesystem::directory_iterator(test::source_file("docs/runbooks"))) {
    const std::string name = file.path().stem().string();
    std::string html = runbook_html(name);
    INFO(name);
    CHECK_FALSE(html.empty());
    for (std::smatch match; std::regex_search(html, match, link); html = match.suffix()) {
      INFO(match.str());
      const std::string target = runbook_html(match.length(1) > 0 ? match.str(1) : name);
      const std::string wanted = match.length(2) > 0 ? " id=\"" + match.str(2) + "\"" : "<h1";
      CHECK(target.find(wanted) != std::string::npos);
    }
  }
}

TEST_CASE("web advice: a command contains no argument that a shell would interpret") {
  const auto command = [](const std::string& vm) {
    return advice_view("alarm_vm_down", {{"vm", vm}}).at("command");
  };
  CHECK(command("web-1.a") == "clusterctl explain vm web-1.a");
  for (const char* vm : {"a; reboot", "$(id)", "--force", "{vm}", ""}) {
    CHECK(command(vm) == "clusterctl explain vm VM");
  }
}

TEST_CASE("web advice: the alarms about a VM include lists, its tasks and its own cause") {
  const Notice why = notice::external_message("why");
  const Notice cause = notice::alarm_node_dead("n2");
  const Notice own = notice::alarm_vm_down("a", "n2", why);
  const Notice overdue = notice::alarm_task_overdue("t2", "backup", "a", std::nullopt);
  const Notice list = notice::alarm_vm_node_not_ready(std::vector<std::string>{"c", "a"},
                                                      std::nullopt, "n3", "bridge", "missing", why);
  StatusReport status;
  status.alarms = {notice::alarm_node_dead("n1"),
                   cause,
                   notice::alarm_vm_down("b", "n1", why),
                   own,
                   notice::alarm_task_overdue("t1", "backup", "b", std::nullopt),
                   overdue,
                   list};
  using Messages = std::vector<std::vector<std::string>>;
  const AlarmsAbout vm(status, {AlarmSubject::Kind::vm, "a"});
  const Json view = vm.view();
  const Messages expected{{render(cause), render(own)}, {render(overdue)}, {render(list)}};
  REQUIRE(messages_in(view) == expected);
  CHECK(view.at("expanded_alarms").at(0).at("down").empty());
  CHECK(view.at("expanded_alarms").at(2).at("advice").at("command") == "clusterctl explain vm a");
  const std::vector<Notice> reasons{why, notice::external_message("other")};
  CHECK(vm.unquoted(reasons) == notices_view({reasons[1]}));

  const Messages of_node =
      messages_in(AlarmsAbout(status, {AlarmSubject::Kind::node, "n2"}).view());
  REQUIRE(of_node.size() == 1);
  CHECK(of_node[0] == std::vector<std::string>{render(cause), render(own)});
  CHECK(AlarmsAbout(status, {AlarmSubject::Kind::node, "a"}).view().is_null());
}

TEST_CASE("web advice: a warning is not red, unless it has a critical related alarm") {
  const std::vector<Notice> alarms{notice::alarm_node_offline("n1", std::nullopt),
                                   notice::alarm_vm_down("a", "n1", std::nullopt),
                                   notice::alarm_vm_shut_down("b")};
  const Json entries = alarms_view(group_alarms(alarms)).at("expanded_alarms");
  REQUIRE(entries.size() == 2);
  CHECK(entries[0].at("code") == "alarm_node_offline");
  CHECK(entries[0].at("tone") == "bad");
  CHECK(entries[0].at("down") == Json::array({"a"}));
  CHECK(entries[1].at("tone") == "warn");
}

TEST_CASE("web advice: only a warning has the fingerprint that acknowledges it") {
  const auto groups = group_alarms(
      std::vector<Notice>{notice::alarm_node_dead("n1"), notice::alarm_vm_shut_down("b")});
  REQUIRE(groups.size() == 2);
  const Json entries = alarms_view(groups).at("expanded_alarms");
  CHECK(entries[0].at("advice").at("acknowledge").is_null());
  CHECK(warning_view(groups[0]).at("fingerprint").is_null());
  CHECK(text_at(entries[1].at("advice"), "acknowledge") == groups[1].id);
  CHECK(warning_view(groups[1]).at("fingerprint") == entries[1].at("advice").at("fingerprint"));
}

TEST_CASE("web advice: an acknowledgement whose warning has ended does not show its id") {
  StatusReport status;
  status.acknowledged.push_back({.record = {.problem = "vm_without_backup-3fa2c1"}});
  const Json row = acknowledged_view(status).at("rows").at(0);
  CHECK(row.at("problem") == "vm_without_backup-3fa2c1");
  CHECK_THAT(text_at(row, "message"), !Catch::Contains("_") && !Catch::Contains("3fa2c1"));
  const AlarmSubject subject{AlarmSubject::Kind::vm, "a"};
  CHECK(acknowledged_view(status, &subject).is_null());
}

TEST_CASE("web advice: thousands of alarms are counted, but not all listed") {
  const Notice alarm = notice::alarm_vm_down("a", "n1", std::nullopt);
  std::vector<AlarmGroup> groups(1000, AlarmGroup{"id", {alarm}, AlarmSeverity::critical});
  groups[0].alarms.assign(10'000, alarm);
  const Json view = alarms_view(groups);
  CHECK(view.at("expanded_alarms").size() == 3);
  CHECK(view.at("expanded_alarms").at(0).at("omitted_related") == 9979);
  CHECK(view.at("omitted_alarms") == 950);
}

TEST_CASE("web advice: only a complete command with an equivalent becomes a button or a link") {
  CHECK(linked("clusterctl vm start web1").at("button").at("path") == "/vms/web1/start");
  CHECK(linked("clusterctl node confirm-dead n1").at("button").at("asks") == true);
  CHECK(linked("clusterctl vm start web1", false).at("button").is_null());
  CHECK(linked("clusterctl explain vm web1", false).at("link").at("href") == "/vms/web1");
  CHECK(linked("clusterctl explain vm here").at("here") == true);
  for (const char* command : {"clusterctl vm start VM", "clusterctl vm start a b", "vm start a",
                              "clusterctl vm stop a --force", "clusterctl vm release a"}) {
    INFO(command);
    CHECK(linked(command).at("button").is_null());
    CHECK(linked(command).at("link").is_null());
  }
}

}  // namespace advice_test
