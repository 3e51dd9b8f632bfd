#include "clusterd/engine/coordinator.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/balance/balance.h"
#include "clusterd/engine/log/plan.h"

namespace clusterd {

// A view may act only when every synced member has it on disk. After a crash, the state of another
// epoch could otherwise be chosen, and the actions of this view would be forgotten (R8, R9).
void Coordinator::commit_view(StepContext& context) {
  const ClusterState& state = context.state();
  if (state.view.authority != Authority::pending || !context.is_coordinator()) return;
  if (context.stable(state.durable_floor) && context.durable_everywhere(state.durable_floor)) {
    context.propose(CommitView{});
  }
}

// A plan depends only on the state and the time. It is repeated when the state changes, when a
// delayed intent becomes due, and when a proposal has timed out.
void Coordinator::plan(StepContext& context) {
  constexpr Duration kMaxPlanInterval{30000};
  if (!context.is_coordinator() || context.stopping()) return;
  if (plan_outdated_ || context.now() >= next_plan_) {
    plan_outdated_ = false;
    const ClusterTime now = context.cluster_now();
    ClusterPlan planned = clusterd::plan(context.state(), now);
    next_plan_ = context.now() + (planned.intents.empty() ? kMaxPlanInterval : kProposalTimeout);
    for (Body& intent : planned.intents) context.propose(std::move(intent));
    for (const auto& next : {planned.next, balance(context, now)}) {
      if (next)
        next_plan_ = std::min(next_plan_, context.now() + std::max(*next - now, Duration(1)));
    }
  }
  context.wake_at(next_plan_);
}

// The search for a beneficial migration is expensive. It runs once in each stabilization window,
// and soon after each migration.
std::optional<ClusterTime> Coordinator::balance(StepContext& context, ClusterTime now) {
  constexpr Duration kMinInterval{10000};
  const ClusterState& state = context.state();
  const BalanceBlocker blocker = balance_blocker(state, now);
  if (blocker.reason) return blocker.next;
  if (now >= next_balance_) {
    const std::optional<MigrateVm> migration = next_balance_migration(state, now);
    const Duration window = state.config.cluster.balance.stabilization_window;
    next_balance_ = now + (migration ? kMinInterval : std::max(window, kMinInterval));
    if (migration) context.propose(*migration);
  }
  return next_balance_;
}

// A Tick needs no quorum. Without it, the cluster time would lose a pause that ends in the same
// view, because one entry advances it by at most a minute (R15).
void Coordinator::advance_time(StepContext& context, Instant last_advanced) {
  constexpr Duration kTickInterval{30000};
  if (!context.synced() || !context.index().coordinates) return;
  if (context.now() - last_advanced >= kTickInterval) context.propose(Tick{});
  context.wake_at(last_advanced + kTickInterval);
}

}  // namespace clusterd
