#include "clusterd/engine/vm/lifecycle/blocked_libvirt.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/hung_libvirt.h"

namespace clusterd {
namespace {

// A hook may hold the lock of a new domain for a long time, and a restart of libvirt would end that
// domain. The operation's own timeout limits the wait.
bool is_being_created(const VmState& vm, const NodeBoot& self) {
  const auto& open = vm.operation;
  if (!open || open->unknown) return false;
  return (open->kind == VmOpKind::start && open->executor == self) || migrates_to(*open, self);
}

bool has_lost_any_storage(const NodeState& node) {
  return std::ranges::any_of(node.storages, [](const auto& one) { return one.second.lost; });
}

}  // namespace

void BlockedLibvirt::on(StepContext& context, const HypervisorConnection& event) {
  if (!blocker_ || !event.blocked_by || blocker_->vm != event.blocked_by->vm)
    since_ = context.now();
  blocker_ = event.blocked_by;
}

void BlockedLibvirt::reconcile(StepContext& context) {
  constexpr Duration kSlowCallGrace{20000};  // for another client's call, such as a snapshot
  constexpr Duration kRestartInterval{300000};
  constexpr Duration kRepeatWindow{3600000};
  if (!blocker_ || !context.may_execute()) return;
  const ClusterState& state = context.state();
  const ConditionSettings& settings = state.config.cluster.conditions;
  if (!state.is_armed() || !settings.restart_libvirt) return;
  const NodeState& node = state.nodes.at(context.self().node);
  const VmId id = blocker_->vm;
  // A new libvirt would hang on the same storage, and might not respond at all.
  if (has_lost_any_storage(node) && !blocker_->by_guest) return;
  const auto found = state.vms.find(id);
  const VmState* vm = found == state.vms.end() ? nullptr : &found->second;
  if (vm != nullptr && is_being_created(*vm, context.self_boot())) return;

  // A slow call of another client must not count against the guest.
  std::map<VmId, Instant>& restarts = blocker_->by_guest ? guest_restarts_ : restarts_;
  std::erase_if(restarts,
                [&](const auto& one) { return context.now() - one.second >= kRepeatWindow; });
  const auto last = restarts.find(id);
  const bool managed = vm != nullptr && desired(*vm) != DesiredState::unmanaged;
  const bool forced = managed && vm->restraints.forced_off;
  const bool repeated = blocker_->by_guest && last != restarts.end();
  const bool kill = managed && settings.stop_blocking_guest && (forced || repeated);
  Instant due = since_;
  if (!kill && !blocker_->by_guest) due = since_ + kSlowCallGrace;
  if (!kill && last != restarts.end()) due = std::max(due, last->second + kRestartInterval);
  if (context.now() < due) return context.wake_at(due);

  const auto undeclared = node.facts.undeclared.find(id);
  const std::string name =
      undeclared != node.facts.undeclared.end() ? undeclared->second.name : vm_name(state, id);
  context.log(kill ? notice::libvirt_unblocking_with_qemu(name) : notice::libvirt_unblocking(name));
  context.emit(UnblockLibvirt{id, kill, blocker_->by_guest && settings.stop_blocking_guest});
  restarts[id] = context.now();
  blocker_.reset();
}

}  // namespace clusterd
