#include "clusterd/engine/vm/conditions/apply_conditions.h"

#include <utility>
#include <vector>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/conditions/conditions.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/core.h"

namespace clusterd {
namespace {

// If a whole switch fails, the other nodes report the same condition a moment later.
void delay_evacuations(ClusterState& state, NodeId node) {
  constexpr Duration kDelay{3000};
  std::vector<VmId> leaving;
  for (const auto& [id, vm] : state.vms.on(node)) {
    if (vm.migration.failed == 0 && evacuation_policy(state, vm, node)) leaving.push_back(id);
  }
  for (const VmId& id : leaving) state.vms.at(id).migration.next = state.time + kDelay;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportConditions& body) {
  ClusterState& state = entry.state;
  const Member* member = synced_member(state, entry.sender);
  if (member == nullptr) return notice::sender_not_synced();
  if (member->incarnation != entry.message.incarnation) return notice::sender_not_member();
  const std::string name = node_name(state, entry.sender);
  const auto add_event = [&](Notice what) {
    record(state, EventKind::condition, entry.sender, std::nullopt, std::move(what));
  };
  const auto before = std::exchange(state.nodes.at(entry.sender).conditions, body.conditions);
  for (const auto& [key, condition] : before) {
    if (body.conditions.contains(key)) continue;
    add_event(notice::condition_cleared(name, describe(key, condition)));
  }
  bool has_new = false;
  for (const auto& [key, condition] : body.conditions) {
    const auto last = before.find(key);
    const bool is_new = last == before.end();
    has_new = has_new || is_new;
    if (condition.phase == ConditionPhase::flapping) {
      if (!is_new && last->second.phase == ConditionPhase::flapping) continue;
      add_event(notice::condition_flaps(name, describe(key, condition)));
    } else if (is_new) {
      add_event(notice::condition_raised(name, describe(key, condition)));
    }
  }
  if (has_new) delay_evacuations(state, entry.sender);
  return std::nullopt;
}

}  // namespace clusterd
