#include "clusterd/engine/vm/volumes/guarded_devices.h"

#include <optional>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/guest_devices.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/volumes.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const DevicesGuarded& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  state.volumes.guards.erase(entry.sender);
  if (body.guard && state.feature_level >= kGuestDeviceLevel) {
    state.volumes.guards[entry.sender] = *body.guard;
  }
  return std::nullopt;
}

void report_guard_alarms(const ClusterState& state, std::vector<Notice>& alarms) {
  for (const auto& [id, guard] : state.volumes.guards) {
    const auto found = state.nodes.find(id);
    if (found == state.nodes.end() || counts_as_dead(state, found->second)) continue;
    const NodeState& node = found->second;
    for (const auto& [device, use] : guard.used) {
      alarms.push_back(notice::alarm_host_uses_disk(node.name, device, use));
    }
    if (guard.problem.empty()) continue;
    alarms.push_back(notice::alarm_disks_unguarded(node.name, guard.problem));
  }
}

}  // namespace clusterd
