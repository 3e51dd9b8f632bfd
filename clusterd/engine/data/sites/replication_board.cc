#include "clusterd/engine/data/sites/replication_board.h"

#include <utility>

#include "clusterd/engine/kernel/plan_queries.h"

namespace clusterd {
namespace {

constexpr Duration kShareInterval{1000};

const PlanState* plan_observed(const ClusterState& state, const VmId& vm,
                               const VmReplication& observed) {
  const std::string* name = plan_of(state, vm);
  const PlanState* plan = name != nullptr ? plan_state(state, *name) : nullptr;
  return plan != nullptr && plan->generation == observed.generation ? plan : nullptr;
}

}  // namespace

void ReplicationBoard::observe(const ReplicationObserved& event, ClusterTime now) {
  VmReplication& own = own_[event.vm];
  const VmReplication before = std::exchange(own, event.replication);
  own.checked = own.checks == before.checks ? before.checked : now;
  own.failing_since = before.failing_since.value_or(now);
  const bool has_progressed = own.bytes != before.bytes || own.transfer != before.transfer;
  own.progressed = has_progressed ? now : before.progressed;
  if (own.checks == 0) own.checked.reset();
  if (own.error.empty()) own.failing_since.reset();
  unshared_.insert(event.vm);
}

void ReplicationBoard::on(StepContext& context, const ShareReplication& message) {
  for (const auto& [vm, observed] : message.vms) {
    const PlanState* plan = plan_observed(context.state(), vm, observed);
    // A node that is still joining cannot check this, and forget_outdated() decides later.
    if (plan == nullptr && context.synced()) continue;
    const VmReplication before = std::exchange(all_[vm], observed);
    // After a migration, the new sender knows no point until it has reached the other site.
    const bool inherits = plan != nullptr && plan->is_owner() && !observed.newest &&
                          before.generation == observed.generation;
    if (!inherits) continue;
    all_[vm].newest = before.newest;
    all_[vm].check = before.check;
    all_[vm].instants = before.instants;
    all_[vm].disks = before.disks;
    all_[vm].enlarged = before.enlarged;
  }
}

void ReplicationBoard::share(StepContext& context) {
  if (std::exchange(shared_in_, context.epoch()) != context.epoch()) {
    for (const auto& [vm, observed] : own_) unshared_.insert(vm);
  }
  if (unshared_.empty()) return;
  if (context.now() < next_share_) return context.wake_at(next_share_);
  ShareReplication message;
  for (const VmId& vm : std::exchange(unshared_, {})) {
    if (const auto own = own_.find(vm); own != own_.end()) message.vms.insert(*own);
  }
  next_share_ = context.now() + kShareInterval;
  if (!message.vms.empty()) context.multicast(std::move(message));
}

void ReplicationBoard::forget_outdated(const ClusterState& state) {
  std::erase_if(all_, [&](const auto& entry) {
    return plan_observed(state, entry.first, entry.second) == nullptr;
  });
}

}  // namespace clusterd
