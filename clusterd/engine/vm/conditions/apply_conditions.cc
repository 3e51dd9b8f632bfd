#include "clusterd/engine/vm/conditions/apply_conditions.h"

#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/conditions/conditions.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/core.h"

namespace clusterd {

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
  for (const auto& [key, condition] : body.conditions) {
    const auto last = before.find(key);
    const bool is_new = last == before.end();
    if (condition.phase == ConditionPhase::flapping) {
      if (!is_new && last->second.phase == ConditionPhase::flapping) continue;
      add_event(notice::condition_flaps(name, describe(key, condition)));
    } else if (is_new) {
      add_event(notice::condition_raised(name, describe(key, condition)));
    }
  }
  return std::nullopt;
}

}  // namespace clusterd
