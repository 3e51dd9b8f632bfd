// tests/alerts/check.py compares the table with the Prometheus rules.
#include "clusterd/notices/alarms.h"

#include <regex>

#include "clusterd/notices/audit.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/disks.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/links.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"

namespace alarm_table_test {

using namespace clusterd;
using Labels = std::map<std::string, std::string>;

TEST_CASE("alarms: the labels name the row and the subject, but nothing that changes") {
  CHECK(alarm_labels(notice::alarm_device_not_responding("bmc", "n1", "timeout")) ==
        Labels{{"code", "alarm_device_not_responding"},
               {"severity", "critical"},
               {"runbook", "FenceDeviceBroken"},
               {"device", "bmc"},
               {"node", "n1"}});
  const Notice cause = notice::backup_not_started(std::nullopt);
  CHECK(alarm_labels(notice::backup_job_overdue("check", "", "main", Duration(5), cause)) ==
        Labels{{"code", "backup_job_overdue"},
               {"severity", "warning"},
               {"runbook", "BackupJobOverdue"},
               {"kind", "check"},
               {"repository", "main"}});
}

namespace {

using Codes = std::vector<std::string_view>;
using Names = std::vector<std::string>;

Codes codes_of(const AlarmGroup& group) {
  Codes codes;
  for (const Notice& alarm : group.alarms) codes.push_back(alarm.code());
  return codes;
}

const std::optional<Notice> kNoReason;

}  // namespace

TEST_CASE("alarms: a lost node explains its own VMs and the reserve, but no other problem") {
  const std::vector<Notice> alarms{notice::alarm_vm_without_backup(Names{"c"}, std::nullopt),
                                   notice::alarm_vm_down("a", "n1", kNoReason),
                                   notice::alarm_reserve_insufficient("quorum", kNoReason),
                                   notice::alarm_node_lost("n1", kNoReason),
                                   notice::alarm_vm_down("b", "", kNoReason),
                                   notice::alarm_vm_duplicate("d", kNoReason)};
  const std::vector<AlarmGroup> groups = group_alarms(alarms);
  REQUIRE(groups.size() == 4);
  CHECK(codes_of(groups[0]) ==
        Codes{"alarm_node_lost", "alarm_vm_down", "alarm_reserve_insufficient"});
  CHECK(groups[0].down == Names{"a"});
  CHECK(groups[1].down == Names{"b"});
  CHECK(codes_of(groups[2]) == Codes{"alarm_vm_duplicate"});
  CHECK(groups[3].severity == AlarmSeverity::warning);
}

TEST_CASE("alarms: a confirmation is advised only if the engine asks for it") {
  const auto advises = [](const std::optional<Notice>& reason) {
    return advice_of(notice::alarm_node_lost("n1", reason))->command ==
           "clusterctl node confirm-dead n1";
  };
  const Notice confirm = notice::fence_wait_for_operator(kNoReason);
  CHECK(advises(confirm));
  CHECK_FALSE(advises(kNoReason));
  CHECK_FALSE(advises(notice::fence_wait_node_isolated(kNoReason, confirm)));
}

TEST_CASE("alarms: an effect passes to the first cause, and keeps its severity") {
  std::vector<Notice> alarms{notice::alarm_vms_unprotected(2, "no_fencing"),
                             notice::alarm_node_unfenceable("n1"),
                             notice::alarm_reserve_insufficient("capacity", kNoReason)};
  std::vector<AlarmGroup> groups = group_alarms(alarms);
  REQUIRE(groups.size() == 2);
  CHECK(codes_of(groups[0]) == Codes{"alarm_node_unfenceable", "alarm_vms_unprotected"});
  CHECK(groups[0].severity == AlarmSeverity::critical);
  alarms.push_back(notice::alarm_device_not_responding("bmc", "n1", ""));
  groups = group_alarms(alarms);
  REQUIRE(groups.size() == 2);
  CHECK(codes_of(groups[0]) ==
        Codes{"alarm_device_not_responding", "alarm_vms_unprotected", "alarm_node_unfenceable"});
}

TEST_CASE("alarms: the same alarm about several objects is one group, unless its cause differs") {
  const std::vector<Notice> alarms{
      notice::alarm_node_dead("n1"), notice::alarm_vms_unprotected(1, "no_quorum"),
      notice::alarm_node_dead("n2"), notice::alarm_vm_held("a", "migrated", kNoReason),
      notice::alarm_vm_held("b", "other", kNoReason)};
  const std::vector<AlarmGroup> groups = group_alarms(alarms);
  REQUIRE(groups.size() == 3);
  CHECK(codes_of(groups[0]) ==
        Codes{"alarm_node_dead", "alarm_node_dead", "alarm_vms_unprotected"});
  CHECK(groups[0].also == Names{"n2"});
}

TEST_CASE("alarms: the table of causes has no cycle, and hides no danger to data") {
  const auto is_among = [](std::string_view value, std::string_view alternatives) {
    return ("|" + std::string(alternatives) + "|").find("|" + std::string(value) + "|") !=
           std::string::npos;
  };
  std::vector<AlarmCause> causes;
  for (const char* name : {"VmDuplicate", "VmHeld", "FencedNodeAlive", "VmDisksUnsafe"}) {
    causes.push_back({name, "", ""});
  }
  for (const AlarmCause& row : alarm_causes()) {
    causes.push_back(row);
    for (const AlarmCause& earlier : causes) {
      CAPTURE(row.cause, earlier.cause);
      const bool is_other_alarm = !earlier.code.empty() && row.only.starts_with("code=") &&
                                  !is_among(earlier.code, row.only.substr(5));
      CHECK((is_other_alarm || !is_among(earlier.cause, row.effects)));
    }
  }
}

TEST_CASE("alarms: one fault is one group, although several checks find it") {
  const Notice reserve = notice::alarm_reserve_insufficient("capacity", kNoReason);
  const std::vector<Notice> alarms = GENERATE_COPY(
      std::vector{notice::alarm_state_disk_full("/var/lib/clusterd"),
                  notice::alarm_config_history_unwritable("I/O error")},
      std::vector{notice::alarm_node_cannot_start_vms("n2", kNoReason),
                  notice::alarm_libvirt_unresponsive("n2")},
      std::vector{notice::alarm_node_lost("n2", kNoReason), notice::alarm_link_severed("n1", "n2")},
      std::vector{notice::alarm_link_severed("n1", "n2"), notice::alarm_link_down("0", "n1"),
                  notice::alarm_link_down("1", "n2")},
      std::vector{notice::alarm_node_daemon_down("n1", kNoReason),
                  notice::disk_io_hung("a", "vda", "n1"),
                  notice::alarm_vms_unprotected(1, "blocked")},
      std::vector{notice::alarm_vm_node_not_ready(Names{"a"}, std::nullopt, Names{"n2"}, "file",
                                                  "missing", kNoReason),
                  notice::alarm_vm_no_ready_node("a", std::vector<Notice>{}), reserve});
  const std::vector<AlarmGroup> groups = group_alarms(std::vector(alarms.rbegin(), alarms.rend()));
  REQUIRE(groups.size() == 1);
  CHECK(groups[0].alarms.front() == alarms.front());
}

TEST_CASE("alarms: advice names only arguments that its alarm has") {
  for (const AlarmType& type : alarm_types()) {
    const NoticeDefinition* definition = find_notice(type.code);
    if (definition == nullptr) continue;  // derived by the page
    Labels arguments;
    for (const std::string& name : definition->parameters) arguments[name] = "x";
    const AlarmAdvice advice = advice_of(type, arguments);
    const std::regex placeholder(R"(\{\w+\})");
    CHECK(advice.when == std::regex_replace(type.when, placeholder, "x"));
    CHECK(advice.command == std::regex_replace(type.command, placeholder, "x"));
  }
  CHECK(advice_of(notice::alarm_node_lost("$(id)", kNoReason))->command ==
        "clusterctl history --node NODE");
  CHECK(advice_of(notice::alarm_probe_port_flooded(5404, "0"))->command.ends_with(" 5404"));
}

TEST_CASE("alarms: the advice for a mirror names it, or the node of its copy") {
  for (const AlarmType& type : alarm_types()) {
    if (!std::string_view(type.code).starts_with("alarm_mirror_")) continue;
    const std::string advice = std::string(type.when) + type.command;
    INFO(type.code);
    CHECK(std::regex_search(advice, std::regex(R"(\{(mirror|node)\})")));
  }
}

}  // namespace alarm_table_test
