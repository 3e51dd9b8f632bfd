#include "clusterd/model/config/standby_policy.h"

#include <algorithm>
#include <iterator>

#include "clusterd/base/text.h"

namespace clusterd {
namespace {

using NameSet = std::set<std::string>;

NameSet within_plan(const NameSet& names, const RecoveryPlan& plan) {
  NameSet kept;
  std::ranges::set_intersection(names, plan.vms, std::inserter(kept, kept.end()));
  return kept;
}

// The guest has other addresses here, which only its agent can report.
HealthPolicy standby_health(const HealthPolicy& offered, NameSet& omitted) {
  HealthPolicy health;
  health.boot_grace = offered.boot_grace;
  health.guest_agent = offered.guest_agent;
  health.on_unhealthy = offered.on_unhealthy;
  health.repair = offered.repair;
  health.repair_timeout = offered.repair_timeout;
  if (!offered.address.empty()) omitted.insert("health.address");
  for (Probe probe : offered.probes) {
    if (probe.kind == ProbeKind::script || !is_name(probe.name)) {
      omitted.insert("health.probes.script");
      continue;
    }
    // A guest without an agent would otherwise be restarted forever.
    if (!offered.address.empty() && probe.kind != ProbeKind::exec) probe.required = false;
    health.probes.push_back(std::move(probe));
  }
  return health;
}

}  // namespace

VmPolicy standby_policy(const VmPolicy& offered, const RecoveryPlan& plan, NameSet& omitted) {
  VmPolicy policy;
  policy.priority = offered.priority;
  if (offered.state == DesiredState::stopped) policy.state = DesiredState::stopped;
  policy.restart = offered.restart;
  policy.shutdown_timeout = offered.shutdown_timeout;
  policy.migration = offered.migration;
  policy.preemptible = offered.preemptible;
  policy.on_io_error = offered.on_io_error;
  policy.on_guest_shutdown = offered.on_guest_shutdown;
  policy.start_timeout = offered.start_timeout;
  policy.migration_timeout = offered.migration_timeout;
  if (offered.start_after) policy.start_after = within_plan(*offered.start_after, plan);
  if (offered.health) policy.health = standby_health(*offered.health, omitted);
  if (offered.resources && !offered.resources->empty()) omitted.insert("resources");
  if (!offered.placement) return policy;
  PlacementRules& rules = policy.placement.emplace();
  rules.affinity = within_plan(offered.placement->affinity, plan);
  rules.prefer.affinity = within_plan(offered.placement->prefer.affinity, plan);
  // A recovery site may have a single host, where a hard rule would keep a VM down.
  rules.prefer.anti_affinity = within_plan(offered.placement->anti_affinity, plan);
  rules.prefer.anti_affinity.merge(within_plan(offered.placement->prefer.anti_affinity, plan));
  return policy;
}

}  // namespace clusterd
