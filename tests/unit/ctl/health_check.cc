#include "clusterd/ctl/status/health_check.h"

#include <yaml-cpp/yaml.h>

#include "clusterd/codec/json_notice.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/web/advice.h"
#include "tests/support/catch.h"
#include "tests/support/source_file.h"

namespace health_check_test {

using namespace clusterd;
using ctl::PluginStatus;
using ctl::rate_alarm;

TEST_CASE("health: an alarm is critical if its Prometheus alert is") {
  std::set<std::string> critical_alerts;
  const YAML::Node rules = YAML::LoadFile(test::source_file("etc/prometheus/clusterd.rules.yml"));
  for (const auto& group : rules["groups"]) {
    for (const auto& rule : group["rules"]) {
      if (!rule["alert"] || rule["labels"]["severity"].as<std::string>() != "critical") continue;
      critical_alerts.insert(rule["alert"].as<std::string>());
    }
  }
  // The first four share the runbook of a critical alert, but do not make it fire. The others are
  // not alarms, and `health` derives them from the status.
  const std::set<std::string_view> unrelated{"cluster_shut_down",
                                             "heartbeat_write_failed",
                                             "http_listen_failed",
                                             "site_listen_failed",
                                             "no_quorum",
                                             "node_dead",
                                             "vms_down"};
  for (const web::Advice& advice : web::all_advice()) {
    CAPTURE(advice.code);
    const bool critical = critical_alerts.contains(std::string("Clusterd") + advice.runbook) &&
                          !unrelated.contains(advice.code);
    CHECK(rate_alarm({{"code", advice.code}, {"args", ctl::Json::object()}}) ==
          (critical ? PluginStatus::critical : PluginStatus::warning));
  }
}

TEST_CASE("health: a failing backup is critical only if the repository is damaged") {
  const Notice damaged = notice::backup_advice_damaged("main");
  const auto rate = [&](const std::optional<Notice>& advice) {
    return rate_alarm(notice_json(notice::backup_failing(damaged, 2, advice)));
  };
  CHECK(rate(damaged) == PluginStatus::critical);
  CHECK(rate(std::nullopt) == PluginStatus::warning);
}

}  // namespace health_check_test
