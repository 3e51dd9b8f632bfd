#include "clusterd/engine/vm/conditions/apply_conditions.h"

#include <algorithm>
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
  std::vector<VmId> vms;
  for (const auto& [id, vm] : state.vms.on(node)) vms.push_back(id);
  const auto leaves = [&](const VmId& id) {
    return evacuation_policy(state, std::as_const(state).vms.at(id), node).has_value();
  };
  if (std::ranges::none_of(vms, leaves)) return;
  // An unaffected VM may leave with its affinity group. The delay of a failback no longer applies.
  for (const VmId& id : vms) {
    const bool replaces = leaves(id);
    MigrationState& migration = state.vms.at(id).migration;
    if (replaces) migration.abandoned.reset();  // a new fault justifies another attempt
    if (migration.failed == 0 && (replaces || migration.next < state.time + kDelay)) {
      migration.next = state.time + kDelay;
    }
  }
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
  bool has_onset = false;
  for (const auto& [key, condition] : body.conditions) {
    const auto last = before.find(key);
    const bool is_new = last == before.end();
    has_onset = has_onset || is_new ||
                (last->second.phase == ConditionPhase::recovering &&
                 condition.phase != ConditionPhase::recovering);
    if (condition.phase == ConditionPhase::flapping) {
      if (!is_new && last->second.phase == ConditionPhase::flapping) continue;
      add_event(notice::condition_flaps(name, describe(key, condition)));
    } else if (is_new) {
      add_event(notice::condition_raised(name, describe(key, condition)));
    }
  }
  if (has_onset) delay_evacuations(state, entry.sender);
  return std::nullopt;
}

}  // namespace clusterd
