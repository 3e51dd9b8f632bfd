#include "clusterd/notices/alarms.h"

#include <yaml-cpp/yaml.h>

#include "clusterd/notices/backup_status.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace alarm_table_test {

using namespace clusterd;

TEST_CASE("alarms: an alarm is critical if its Prometheus alert is") {
  std::set<std::string> critical_alerts;
  const YAML::Node rules = YAML::LoadFile(test::source_file("etc/prometheus/clusterd.rules.yml"));
  for (const auto& group : rules["groups"]) {
    for (const auto& rule : group["rules"]) {
      if (!rule["alert"] || rule["labels"]["severity"].as<std::string>() != "critical") continue;
      critical_alerts.insert(rule["alert"].as<std::string>());
    }
  }
  // These share the runbook of a critical alert, but do not make it fire.
  const std::set<std::string_view> unrelated{"cluster_shut_down", "heartbeat_write_failed",
                                             "http_listen_failed", "site_listen_failed"};
  for (const AlarmType& type : alarm_types()) {
    CAPTURE(type.code);
    const bool critical = critical_alerts.contains(std::string("Clusterd") + type.runbook) &&
                          !unrelated.contains(type.code);
    CHECK((type.severity == AlarmSeverity::critical) == critical);
  }
}

TEST_CASE("alarms: a failing backup is critical only if the repository is damaged") {
  const Notice damaged = notice::backup_advice_damaged("main");
  const auto rate = [&](const std::optional<Notice>& advice) {
    return alarm_type(notice::backup_failing("The backup failed", 2, advice)).severity;
  };
  CHECK(rate(damaged) == AlarmSeverity::critical);
  CHECK(rate(std::nullopt) == AlarmSeverity::warning);
}

}  // namespace alarm_table_test
