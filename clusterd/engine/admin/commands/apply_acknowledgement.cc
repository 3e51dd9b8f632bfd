// Applies `clusterctl alarm acknowledge` and `unacknowledge`. The alarms are not part of the state,
// so the handlers cannot know whether a problem is active. runtime/reported_status.h matches them.
#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/acknowledgements.h"
#include "clusterd/notices/admin.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const AcknowledgeAlarmEntry& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::command_sender_not_synced();
  const AcknowledgeAlarm& request = body.request;
  if (request.reason.find_first_not_of(' ') == std::string::npos) {
    return notice::acknowledgement_needs_reason();
  }
  // One with another fingerprint stays, because each node has some alarms of its own. It must not
  // end after the new one, whose end the reply names.
  const ClusterTime date = date_of(state, state.time);
  std::vector<Acknowledgement> kept = state.acknowledgements;
  std::erase_if(kept, [&](const Acknowledgement& one) {
    return one.until <= date ||
           (one.problem == request.problem && one.fingerprint == request.fingerprint);
  });
  if (kept.size() >= Acknowledgement::kMaxCount) {
    return notice::acknowledgement_limit(Acknowledgement::kMaxCount);
  }
  const ClusterTime until = std::min(date + request.period, limits::kLatest);
  for (Acknowledgement& one : kept) {
    if (one.problem == request.problem) one.until = std::min(one.until, until);
  }
  kept.push_back({request.problem, request.fingerprint, request.reason, body.by, until});
  state.acknowledgements = std::move(kept);
  entry.note = notice::acknowledgement_added(request.problem, until, request.reason);
  record(state, EventKind::command, std::nullopt, std::nullopt, *entry.note);
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const UnacknowledgeAlarmEntry& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::command_sender_not_synced();
  const std::string& problem = body.request.problem;
  const auto is_meant = [&](const Acknowledgement& one) { return one.problem == problem; };
  if (std::erase_if(state.acknowledgements, is_meant) == 0) {
    return notice::acknowledgement_missing(problem);
  }
  entry.note = notice::acknowledgement_removed(problem);
  record(state, EventKind::command, std::nullopt, std::nullopt, *entry.note);
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
