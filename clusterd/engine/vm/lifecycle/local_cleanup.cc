#include "clusterd/engine/vm/lifecycle/local_cleanup.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

constexpr Duration kCleanupRetryDelay{1000};

}  // namespace

// A confirmation is final only once its epoch or a later one is committed (R8). VMs of that boot
// may then have been started elsewhere, whichever state a later view chooses. The current view need
// not be committed itself.
void FencedNodeNotifier::reconcile(StepContext& context) {
  constexpr Duration kInterval{5000};
  const ClusterState& state = context.state();
  if (!context.is_coordinator() || !state.is_accepted()) return;
  std::erase_if(notified_at_, [&](const auto& entry) {
    const Member* member = member_of(state, entry.first);
    return member == nullptr || !state.nodes.at(entry.first).dead.contains(member->boot);
  });
  for (const auto& [id, member] : state.view.members()) {
    const auto& dead = state.nodes.at(id).dead;
    const auto death = dead.find(member.boot);
    if (death == dead.end() || death->second.epoch > state.position.committed) continue;
    const auto last = notified_at_.find(id);
    if (last == notified_at_.end() || context.now() - last->second >= kInterval) {
      notified_at_[id] = context.now();
      context.propose(NotifyFenced{{id, member.boot}});
    }
    context.wake_at(notified_at_[id] + kInterval);
  }
}

void LocalCleanup::on(StepContext& context, const NotifyFenced& entry) {
  if (entry.host != context.self_boot() || phase_ != Phase::inactive) return;
  // A synced member cannot be confirmed dead, so such an entry is wrong.
  if (context.follows_log() && synced_member(context.state(), entry.host.node) != nullptr) return;
  context.log(notice::local_cleanup_started());
  context.set_waiting(notice::local_cleanup_in_progress());
  phase_ = Phase::destroying;
  for (const VmId& vm : guards_.ever_protected()) vms_.emplace(vm, Scheduled{});
}

bool LocalCleanup::on(StepContext& context, const DomainQueried& event) {
  const auto found = vms_.find(event.vm);
  const auto* query = found == vms_.end() ? nullptr : std::get_if<Querying>(&found->second);
  if (query == nullptr || query->id != event.query_id) return false;
  if (!event.found) {
    found->second = Scheduled{context.now() + kCleanupRetryDelay};
  } else if (event.found->state == DomainState::absent) {
    found->second = Absent{};
  } else {
    phase_ = Phase::destroying;
    const OpId op = context.next_local_op(kCleanupEpoch);
    found->second = Destroying{op};
    context.emit(DispatchStop{op, event.vm, Duration(0), context.timers().destroy_timeout});
  }
  return true;
}

// The outcome of the stop is not relied on: only the next query shows that the domain is gone.
bool LocalCleanup::on(StepContext& context, const VmOperationEnded& event) {
  const auto found = vms_.find(event.vm);
  const auto* stop = found == vms_.end() ? nullptr : std::get_if<Destroying>(&found->second);
  if (stop == nullptr || stop->op != event.op) return false;
  const Duration delay = event.outcome == Outcome::done ? Duration(0) : kCleanupRetryDelay;
  found->second = Scheduled{context.now() + delay};
  return true;
}

void LocalCleanup::reconcile(StepContext& context) {
  if (phase_ == Phase::inactive || !advance(context)) return;
  if (phase_ == Phase::destroying) {
    // A start that was in progress while other VMs were destroyed may have completed since.
    phase_ = Phase::verifying;
    for (auto& [vm, step] : vms_) step = Scheduled{};
    if (!advance(context)) return;
  }
  context.emit(Exit{1, notice::local_cleanup_finished(), true});
  context.wake_at(context.now() + kCleanupRetryDelay);  // in case the new boot id cannot be saved
}

bool LocalCleanup::advance(StepContext& context) {
  bool all_absent = true;
  for (auto& [vm, step] : vms_) {
    if (!std::holds_alternative<Absent>(step)) all_absent = false;
    const auto* scheduled = std::get_if<Scheduled>(&step);
    if (scheduled == nullptr) continue;
    if (context.now() < scheduled->at) {
      context.wake_at(scheduled->at);
      continue;
    }
    const std::uint64_t id = context.next_query_id();
    step = Querying{id};
    // kCleanupEpoch is later than the epoch of any intent, so the grant stays revoked.
    context.emit(RevokeAndQuery{context.next_local_op(kCleanupEpoch), vm, id});
  }
  return all_absent;
}

}  // namespace clusterd
