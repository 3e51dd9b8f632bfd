#include "clusterd/engine/log/graceful_exit.h"

#include <algorithm>

#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/lifecycle/vm_executor.h"
#include "clusterd/notices/replica.h"

namespace clusterd {

void GracefulExit::on(StepContext& context, const StopRequested&) {
  if (!requested_at_) requested_at_ = context.now();
}

void GracefulExit::reconcile(StepContext& context, const Obligations& obligations) const {
  if (!requested_at_) return;
  const ClusterState& state = context.state();
  const NodeId self = context.self().node;
  const auto& operations = obligations.vms.operations();
  const bool logged = state.nodes.contains(self) && state.nodes.at(self).clean_shutdown;
  // An open watchdog would reset this node, or the last nodes once this one is off. Closing it
  // takes longer, because a majority must first have its disarming on disk (R20).
  const bool others_close = logged && are_last_watchdogs_closing(state);
  const bool any_armed =
      std::ranges::any_of(state.nodes, [](const auto& node) { return may_be_armed(node.second); });
  const bool waits_longer = obligations.watchdog_open || (logged ? others_close : any_armed);
  const Instant limit = *requested_at_ + Duration(waits_longer ? 12000 : 5000);
  const bool done = logged && !others_close && operations.empty() && !obligations.releasing &&
                    context.stable(obligations.last_awaited);
  // A view that is still being installed is worth waiting for. Without the Leave entry, a node that
  // reboots now would count as lost.
  const bool cannot_log = state.cluster == ClusterId{} || !context.quorate();
  if (done || cannot_log || context.now() >= limit) {
    context.emit(Exit{0, obligations.watchdog_open ? notice::exit_stopped_with_open_watchdog()
                                                   : notice::exit_stopped()});
    return;
  }
  context.wake_at(limit);
  // An incoming migration does not delay Leave: the source cancels it when Leave is applied.
  const auto is_incoming = [&](const auto& entry) {
    const auto vm = state.vms.find(entry.second.vm);
    return entry.second.kind == VmOpKind::migrate && vm != state.vms.end() &&
           vm->second.operation && vm->second.operation->executor != context.self_boot();
  };
  const bool busy = !std::all_of(operations.begin(), operations.end(), is_incoming) ||
                    obligations.fencing || obligations.watchdog_open;
  // Leave implies that the log lists every VM on this node, so the inventory must be complete.
  const Member* member = context.synced() ? member_of(state, self) : nullptr;
  if (!logged && member != nullptr && member->inventory_done && !busy) {
    context.propose(Leave{context.self().boot});
  }
}

}  // namespace clusterd
