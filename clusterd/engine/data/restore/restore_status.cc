#include "clusterd/engine/data/restore/restore_status.h"

#include <variant>

#include "clusterd/engine/data/restore/restore_checks.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/restore.h"

namespace clusterd {

bool is_restore_active(const ClusterState& state, const VmId& id) {
  const VmRestore* restore = find_restore(state, id);
  const auto vm = state.vms.find(id);
  if (restore == nullptr || vm == state.vms.end()) return false;
  const auto& operation = vm->second.operation;
  return restore->waiting || (operation && (operation->kind == VmOpKind::restore ||
                                            operation->kind == VmOpKind::restore_finish));
}

std::optional<Notice> restore_progress(const ClusterState& state, const VmId& id, ClusterTime now) {
  if (!is_restore_active(state, id)) return std::nullopt;
  const VmRestore& restore = state.restores.at(id);
  const std::string& point = restore.order.point;
  if (restore.waiting && !state.vms.at(id).operation) {
    const auto executor = choose_restore_executor(state, id, now);
    if (const auto* reason = std::get_if<Notice>(&executor)) {
      return notice::restore_blocked(point, *reason);
    }
  }
  if (const auto pinned = overlay_blocker(state, id)) {
    return restore.failure ? notice::restore_last_attempt(*pinned, *restore.failure) : *pinned;
  }
  return restore.waiting ? notice::restore_waiting(point) : notice::restore_writing(point);
}

std::optional<ControlReply> restore_reply(const ClusterState& state, const VmId& id) {
  if (is_restore_active(state, id)) {
    const VmRestore& restore = state.restores.at(id);
    // A restore with overlays is never withdrawn, even if only an operator can let it continue.
    if (restore.waiting && restore.overlay_node) {
      if (const auto problem = check_order(state, id, restore.order)) {
        const Notice blocked = notice::restore_blocked(restore.order.point, *problem);
        return ControlReply{ReplyCode::rejected, {notice::progress_restore(restore.name, blocked)}};
      }
    }
    if (!restore.failure) return std::nullopt;
  }
  // The client's next command would be rejected while the operation is being closed.
  const auto vm = state.vms.find(id);
  if (vm != state.vms.end() && vm->second.operation && is_restore(vm->second.operation->kind) &&
      !vm->second.operation->unknown) {
    return std::nullopt;
  }
  for (auto next = state.history.end(); next != state.history.begin();) {
    const HistoryEvent& event = (--next)->second;
    if (event.vm != id) continue;
    if (event.kind == EventKind::restore_completed) {
      return ControlReply{ReplyCode::done, {event.notice}};
    }
    if (event.kind == EventKind::restore_failed || event.notice == notice::restore_guest_survived) {
      return ControlReply{ReplyCode::rejected, {event.notice}};
    }
  }
  return ControlReply{ReplyCode::unknown, {notice::request_result_unknown()}};
}

}  // namespace clusterd
