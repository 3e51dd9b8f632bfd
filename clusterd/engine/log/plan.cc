#include "clusterd/engine/log/plan.h"

#include <utility>

#include "clusterd/engine/backup/plan_backups.h"
#include "clusterd/engine/core/queries.h"
#include "clusterd/engine/fencing/plan_fencing.h"
#include "clusterd/engine/scheduler/plan_vms.h"
#include "clusterd/engine/sites/operations.h"

namespace clusterd {

ClusterPlan plan(const ClusterState& state, ClusterTime now) {
  VmPlan vms = plan_vms(state, now, Detail::omit);
  const PowerPlan power = plan_power(state, now);
  ClusterPlan all{std::move(vms.intents), vms.next};
  all.intents.insert(all.intents.end(), power.intents.begin(), power.intents.end());
  if (power.next) keep_earliest(all.next, *power.next);
  const SitePlan sites = plan_sites(state, now);
  all.intents.insert(all.intents.end(), sites.intents.begin(), sites.intents.end());
  if (sites.next) keep_earliest(all.next, *sites.next);
  const BackupPlan backups = plan_backups(state, now);
  all.intents.insert(all.intents.end(), backups.intents.begin(), backups.intents.end());
  if (backups.next) keep_earliest(all.next, *backups.next);
  return all;
}

}  // namespace clusterd
