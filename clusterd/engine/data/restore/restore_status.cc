#include "clusterd/engine/data/restore/restore_status.h"

#include <variant>

#include "clusterd/engine/data/restore/restore_checks.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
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
  const VmRestore& restore = *state.vms.at(id).disks.restore;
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

}  // namespace clusterd
