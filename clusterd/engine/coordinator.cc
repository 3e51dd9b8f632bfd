#include "clusterd/engine/coordinator.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/fencing/plan_fencing.h"
#include "clusterd/engine/log/plan.h"
#include "clusterd/engine/placement/balance/balance.h"

namespace clusterd {
namespace {

template <class... Types>
bool is_one_of(const Body& body) {
  return (std::holds_alternative<Types>(body) || ...);
}

// Returns true for the commands of an operator, for the entries on which a failover depends, and
// for a migration, which may take the capacity that a queued start was planned with.
bool needs_plan_at_once(const Body& body) {
  return properties_of(body).key.scope == DedupScope::command ||
         is_one_of<InstallView, CommitView, Leave, Synced, Demote, PowerOperationResult, FoundOff,
                   WatchdogExpired, MigrateVm, AttachSatellite, DetachSatellite, ReportSatellites>(
             body);
}

}  // namespace

void Coordinator::on_applied(const Body& body) {
  plan_outdated_ = true;
  if (const auto* start = std::get_if<StartVm>(&body)) starts_.on_applied(*start);
  if (pause_end_ && needs_plan_at_once(body)) pause_end_.reset();
}

bool Coordinator::continue_pause(StepContext& context) {
  // A plan does not count the starts that are on their way into the log, and would give their slots
  // away again. It waits for them, but only briefly.
  constexpr Duration kMaxLogDelay{200};
  if (!pause_end_) return false;
  const bool over = context.now() >= *pause_end_;
  const Instant end = *pause_end_ + (over && starts_.has_proposals() ? kMaxLogDelay : Duration(0));
  if (context.now() >= end) return false;
  context.wake_at(end);
  const ClusterTime now = context.cluster_now();
  if (!over) {
    for (const StartVm& start : starts_.take(context.state(), now)) context.propose(start);
  }
  const PowerPlan power = plan_power(context.state(), now);
  for (const auto& intent : power.intents) context.propose(intent);
  if (power.next) context.wake_at(*power.next);
  return true;
}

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
void Coordinator::plan(StepContext& context, const LoadMonitor& load) {
  constexpr Duration kMaxPlanInterval{30000};
  if (!context.is_coordinator() || context.stopping()) return;
  if (plan_outdated_ || context.now() >= next_plan_) {
    if (continue_pause(context)) return;
    plan_outdated_ = false;
    const ClusterTime now = context.cluster_now();
    ClusterPlan planned = clusterd::plan(context.state(), now);
    next_plan_ = context.now() + (planned.intents.empty() ? kMaxPlanInterval : kProposalTimeout);
    pause_end_.reset();
    if (planned.pause != Duration(0)) pause_end_ = context.now() + planned.pause;
    starts_.refill(planned.intents, planned.queued);
    for (Body& intent : planned.intents) context.propose(std::move(intent));
    for (const auto& next : {planned.next, balance(context, load, now)}) {
      if (next)
        next_plan_ = std::min(next_plan_, context.now() + std::max(*next - now, Duration(1)));
    }
  }
  context.wake_at(next_plan_);
}

// The search for a beneficial migration is expensive. It runs once in each stabilization window,
// and soon after each migration.
std::optional<ClusterTime> Coordinator::balance(StepContext& context, const LoadMonitor& load,
                                                ClusterTime now) {
  constexpr Duration kMinInterval{10000};
  const ClusterState& state = context.state();
  const BalanceBlocker blocker = balance_blocker(state, now);
  if (blocker.reason) return blocker.next;
  if (now >= next_balance_) {
    const MeasuredLoad measured = measured_load(state, *load.samples(), now);
    const auto settles = load_settles_at(state, now);
    if (settles && !measured.nodes.empty()) return next_balance_ = *settles;
    const std::optional<MigrateVm> migration = next_balance_migration(state, now, measured);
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
  if (context.now() - last_advanced >= kTickInterval) {
    context.propose(Tick{});
  } else {
    context.wake_at(last_advanced + kTickInterval);
  }
}

}  // namespace clusterd
