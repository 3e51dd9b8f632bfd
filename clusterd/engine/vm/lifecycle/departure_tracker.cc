#include "clusterd/engine/vm/lifecycle/departure_tracker.h"

#include <algorithm>

#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/hold.h"
#include "clusterd/model/vm/vm_state.h"

namespace clusterd {
namespace {

// The log of a node without quorum may be replaced by one that lacks the hold.
bool has_committed_log(const StepContext& context) {
  return context.may_act() && !view_blocker(context.state()) &&
         !is_dead(context.state(), context.self_boot());
}

bool is_hold_durable(const StepContext& context) {
  return context.durable_everywhere(context.state().durable_floor);
}

}  // namespace

void DepartureTracker::reconcile(StepContext& context, const VmScope& changed) {
  VmScope scope = unfinished_.take();
  scope.add(changed);
  const auto& vms = context.state().vms;
  for (const VmId& id : scope.deleted(vms, resumable_)) revoke_permit(context, id);
  scope.for_each(vms, [&](const VmId& id, const VmState& vm) {
    track_record(context, id, vm);
    track_permit(context, id, vm);
  });
}

// A record that stayed would hold the VM again if this node failed during a later start.
void DepartureTracker::track_record(StepContext& context, const VmId& id, const VmState& vm) {
  const CachedDomain* domain = domains_.find(id);
  if (domain == nullptr || domain->external != ExternalMigration::departed) return;
  const NodeId self = context.self().node;
  const bool is_holder =
      std::ranges::any_of(vm.holders, [&](const auto& one) { return one.first.node == self; });
  if (domain->state != DomainState::absent || is_holder) return;
  if (was_lost_with(context.state(), id, vm, self) || !has_committed_log(context) ||
      (vm.hold && !is_hold_durable(context))) {
    unfinished_.add(id);
    return;
  }
  context.emit(UpdateDeparture{id, DepartureAction::forget});
  domains_.forget_departure(id);
}

void DepartureTracker::track_permit(StepContext& context, const VmId& id, const VmState& vm) {
  if (!is_saved_on(vm, context.self().node)) return revoke_permit(context, id);
  unfinished_.add(id);
  const bool is_alone = std::ranges::all_of(
      vm.holders, [&](const auto& holder) { return holder.first == context.self_boot(); });
  if (!is_alone || vm.tombstone || vm.restraints.plan != PlanGate::open ||
      !has_committed_log(context) || disk_blocker(context.state(), id, vm)) {
    return revoke_permit(context, id);
  }
  // The hook removes the record before QEMU starts, and the restore can still fail.
  if (resumable_.contains(id) || !is_hold_durable(context)) return;
  resumable_.insert(id);
  context.emit(UpdateDeparture{id, DepartureAction::permit_resume});
}

// Only a later query sees every domain that the hook has admitted (R23).
void DepartureTracker::revoke_permit(StepContext& context, const VmId& id) {
  if (resumable_.erase(id) == 0) return;
  context.emit(UpdateDeparture{id, DepartureAction::revoke_resume});
  domains_.invalidate(context, id);
}

}  // namespace clusterd
