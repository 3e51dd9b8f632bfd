#include "clusterd/adapters/metrics/site_families.h"

#include <chrono>

#include "clusterd/adapters/metrics/families.h"

namespace clusterd::metrics {
namespace {

using prometheus::MetricFamily;
using prometheus::MetricType;

double unix_seconds(ClusterTime time) {
  return std::chrono::duration<double>(time - ClusterTime{}).count();
}

void add_peer_sites(std::vector<MetricFamily>& page, const std::vector<PeerSiteReport>& sites) {
  MetricFamily reachable = family("clusterd_site_reachable",
                                  "1 if a node is in contact with the site.", MetricType::Gauge);
  MetricFamily expiry =
      family("clusterd_site_certificate_expiry_timestamp_seconds",
             "End of the validity of the pairing with the site, as Unix time.", MetricType::Gauge);
  for (const PeerSiteReport& site : sites) {
    add_gauge(reachable, {{"site", site.name}}, site.reachable ? 1 : 0);
    if (!site.certificate_expires) continue;
    add_gauge(expiry, {{"site", site.name}}, unix_seconds(*site.certificate_expires));
  }
  for (MetricFamily* each : {&reachable, &expiry}) page.push_back(std::move(*each));
}

void add_recovery_plans(std::vector<MetricFamily>& page,
                        const std::vector<RecoveryPlanReport>& plans) {
  using Plan = const RecoveryPlanReport&;
  const auto add = [&](const char* name, const char* help, const auto& value_of) {
    MetricFamily& values = page.emplace_back(family(name, help, MetricType::Gauge));
    for (Plan plan : plans) {
      add_gauge(values, {{"plan", plan.name}, {"site", plan.peer}},
                static_cast<double>(value_of(plan)));
    }
  };
  add("clusterd_plan_owner", "1 if this site owns the plan, 0 if it is the standby.",
      [](Plan plan) { return plan.owner; });
  add("clusterd_plan_blocked", "1 if the owner starts no VM until the other site has replied.",
      [](Plan plan) { return plan.blocked_by.has_value(); });
  add("clusterd_plan_rpo_seconds", "Declared recovery point objective.",
      [](Plan plan) { return std::chrono::duration<double>(plan.rpo).count(); });
  add("clusterd_plan_problems", "Number of reasons why a failover would not work.",
      [](Plan plan) { return plan.problems.size(); });
  MetricFamily operations =
      family("clusterd_plan_operation", "Open operation of the plan; always 1.", MetricType::Gauge);
  MetricFamily tests = family("clusterd_plan_test_state",
                              "Condition of the plan's tests; always 1.", MetricType::Gauge);
  MetricFamily tested = family("clusterd_plan_test_timestamp_seconds",
                               "End of the last test, as Unix time.", MetricType::Gauge);
  for (Plan plan : plans) {
    if (const auto& open = plan.operation) {
      add_gauge(operations,
                {{"plan", plan.name},
                 {"kind", yaml_value(open->kind)},
                 {"phase", yaml_value(open->phase)}},
                1);
    }
    if (plan.test_state) {
      add_gauge(tests, {{"plan", plan.name}, {"state", yaml_value(*plan.test_state)}}, 1);
    }
    if (const auto& last = plan.last_test) {
      add_gauge(tested, {{"plan", plan.name}, {"outcome", yaml_value(last->result.outcome)}},
                unix_seconds(last->ended));
    }
  }
  for (MetricFamily* each : {&operations, &tests, &tested}) page.push_back(std::move(*each));
}

// The time of a point stays true however old the snapshot is, which an age would not.
void add_replicas(std::vector<MetricFamily>& page, const std::vector<ReplicaReport>& replicas) {
  MetricFamily states = family("clusterd_replica_state", "Condition of the VM's replica; always 1.",
                               MetricType::Gauge);
  MetricFamily points =
      family("clusterd_replica_point_timestamp_seconds",
             "Time of the VM's newest recovery point, as Unix time.", MetricType::Gauge);
  MetricFamily bytes = family("clusterd_replica_link_bytes_total",
                              "Data of the VM that has crossed the link.", MetricType::Counter);
  for (const ReplicaReport& replica : replicas) {
    const LabelList labels = {{"plan", replica.plan}, {"vm", replica.vm}};
    add_gauge(states,
              {{"plan", replica.plan}, {"vm", replica.vm}, {"state", yaml_value(replica.state)}},
              1);
    if (replica.newest) add_gauge(points, labels, unix_seconds(*replica.newest));
    // A zero for an absent report would appear as a reset, and the next report as new traffic.
    if (replica.bytes > 0) {
      add_series(bytes, labels).counter.value = static_cast<double>(replica.bytes);
    }
  }
  for (MetricFamily* each : {&states, &points, &bytes}) page.push_back(std::move(*each));
}

}  // namespace

void add_site_families(std::vector<MetricFamily>& page, const DisasterRecoveryReport& report,
                       const std::vector<ReplicaReport>& replicas) {
  add_peer_sites(page, report.sites);
  add_recovery_plans(page, report.plans);
  add_replicas(page, replicas);
}

}  // namespace clusterd::metrics
