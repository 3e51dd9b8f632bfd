#include "clusterd/engine/log/plan.h"

#include <utility>

#include "clusterd/engine/admin/commands/request_outcome.h"
#include "clusterd/engine/admin/tasks/task_table.h"
#include "clusterd/engine/cluster/fencing/plan_fencing.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/placement/secondaries/plan_secondaries.h"
#include "clusterd/engine/vm/reconfigure/apply_reconfigure.h"
#include "clusterd/engine/vm/volumes/volume_jobs.h"

namespace clusterd {
namespace {

// Each weight is about thirty times the processor time that a plan needs for one such VM.
Duration pause_after(const ClusterState& state, const VmPlan& plan) {
  constexpr std::size_t kMicrosPerVm = 20;
  constexpr std::size_t kMicrosPerBackup = 50;
  constexpr std::size_t kMicrosPerPlacement = 200;
  constexpr Duration kShortest{10};
  const std::size_t micros =
      kMicrosPerVm * state.vms.size() + kMicrosPerBackup * state.backups.vms.size() +
      kMicrosPerPlacement * (plan.placements.size() + plan.relocations.size());
  const Duration pause(static_cast<Duration::rep>(micros / 1000));
  return pause < kShortest ? Duration(0) : pause;
}

}  // namespace

ClusterPlan plan(const ClusterState& state, ClusterTime now) {
  VmPlan vms = plan_vms(state, now, Detail::omit);
  const PowerPlan power = plan_power(state, now);
  ClusterPlan all{std::move(vms.intents), vms.next};
  all.pause = pause_after(state, vms);
  if (all.pause != Duration(0)) all.queued = queued_starts(state, vms);
  all.intents.insert(all.intents.end(), power.intents.begin(), power.intents.end());
  if (power.next) keep_earliest(all.next, *power.next);
  for (Body& intent : plan_secondaries(state, vms, now, all.next)) {
    all.intents.push_back(std::move(intent));
  }
  const SitePlan sites = plan_sites(state, now);
  all.intents.insert(all.intents.end(), sites.intents.begin(), sites.intents.end());
  if (sites.next) keep_earliest(all.next, *sites.next);
  // These precede the backups, which could otherwise follow each other without a gap.
  for (const ReconfigureVm& change : plan_reconfigurations(state)) all.intents.emplace_back(change);
  const BackupPlan backups = plan_backups(state, now);
  all.intents.insert(all.intents.end(), backups.intents.begin(), backups.intents.end());
  if (backups.next) keep_earliest(all.next, *backups.next);
  for (const StartVolumeJob& start : plan_volume_jobs(state)) all.intents.emplace_back(start);
  for (EndTask& end : plan_drains(state, now)) all.intents.emplace_back(std::move(end));
  for (EndTask& end : plan_command_results(state, now)) all.intents.emplace_back(std::move(end));
  for (const ExpireTask& expiry : plan_expiries(state, now, all.next)) {
    all.intents.emplace_back(expiry);
  }
  return all;
}

}  // namespace clusterd
