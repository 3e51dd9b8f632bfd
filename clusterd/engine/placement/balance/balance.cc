#include "clusterd/engine/placement/balance/balance.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/rebalance.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"

namespace clusterd {
namespace {

// A VM that waits for its reserved capacity counts too, because that capacity must stay free.
bool has_pending_work(const VmPlan& plan) {
  const auto waits = [](const auto& one) { return std::holds_alternative<Waits>(one.result); };
  return !plan.intents.empty() ||
         std::any_of(plan.placements.begin(), plan.placements.end(), waits) ||
         std::any_of(plan.relocations.begin(), plan.relocations.end(), waits);
}

}  // namespace

std::optional<MigrateVm> next_balance_migration(const ClusterState& state, ClusterTime now,
                                                const MeasuredLoad& load) {
  if (has_pending_work(plan_vms(state, now))) return std::nullopt;
  RebalanceRules rules;
  rules.max_migrations = 1;
  rules.unattended = true;
  // This runs on the event loop, so each check of the reserve is limited to about 20 ms.
  rules.max_proofs = 16;
  rules.effort.all_steps = 4'000'000;
  rules.effort.beyond = 0;
  rules.effort.remedy_steps = 0;
  const Rebalance found = rebalance(state, now, rules, load);
  if (found.migrations.empty()) return std::nullopt;
  const PlannedMigration& migration = found.migrations.front().migration;
  const VmState& vm = state.vms.at(migration.vm);
  const NodeBoot to{migration.to, state.view.member(migration.to).boot};
  return MigrateVm{migration.vm, vm.generation, vm.holders.begin()->first, to, Cause::balance};
}

std::optional<ClusterTime> load_settles_at(const ClusterState& state, ClusterTime now) {
  // The first sample after a migration still includes the pressure from before it.
  const Duration delay = load_interval(state) * 2;
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    const ClusterTime settled = event->second.at + delay;
    if (settled <= now) break;
    if (event->second.kind == EventKind::migration_completed) return settled;
  }
  return std::nullopt;
}

}  // namespace clusterd
