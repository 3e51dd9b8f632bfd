#include "clusterd/engine/kernel/calendar.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/calendar.h"
#include "clusterd/notices/core.h"

namespace clusterd {
namespace {

// Dates the events again that were recorded while the clocks were ahead. None moves before its
// predecessor, so clocks that are wrongly set back by years do not rewrite the history.
void correct_future_dates(ClusterState& state) {
  const Duration offset = calendar_offset(state);
  const ClusterTime latest = state.time + offset + kMaxClockDifference;
  std::vector<std::uint64_t> wrong;
  std::optional<ClusterTime> previous;
  for (const auto& [sequence, event] : std::as_const(state.history)) {
    const bool is_wrong = event.date() > latest && previous && event.at + offset >= *previous;
    if (is_wrong) wrong.push_back(sequence);
    previous = is_wrong ? event.at + offset : event.date();
  }
  if (wrong.empty()) return;
  for (const std::uint64_t sequence : wrong) {
    HistoryEvent& event = state.history[sequence];
    event.wall = differing_date(state, event.at);
  }
  wrong.clear();
  for (const auto& [id, failover] : std::as_const(state.failovers)) {
    if (failover.date() > latest) wrong.push_back(id);
  }
  for (const std::uint64_t id : wrong) {
    FailoverRecord& failover = state.failovers.at(id);
    failover.wall = differing_date(state, failover.ring);
  }
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportCalendar& body) {
  const Member* member = synced_member(entry.state, entry.sender);
  if (member == nullptr) return notice::sender_not_synced();
  if (member->incarnation != entry.message.incarnation) return notice::sender_not_member();
  entry.state.nodes.at(entry.sender).checks.calendar = body;
  correct_future_dates(entry.state);
  return std::nullopt;
}

Duration calendar_offset(const ClusterState& state) {
  std::vector<Duration> offsets;
  for (const auto& [id, node] : state.nodes) {
    if (synced_member(state, id) != nullptr)
      offsets.emplace_back(node.checks.calendar.clock_offset_ms);
  }
  if (offsets.empty()) return Duration(0);
  std::sort(offsets.begin(), offsets.end());
  const Duration lower = offsets[(offsets.size() - 1) / 2];
  const Duration upper = offsets[offsets.size() / 2];
  return std::chrono::abs(lower) <= std::chrono::abs(upper) ? lower : upper;
}

ClusterTime date_of(const ClusterState& state, ClusterTime time) {
  return std::max(time + calendar_offset(state), ClusterTime{});
}

std::optional<ClusterTime> differing_date(const ClusterState& state, ClusterTime time) {
  const ClusterTime date = date_of(state, time);
  return date == time ? std::nullopt : std::optional(std::min(date, limits::kLatest));
}

void report_calendar_alarms(const ClusterState& state, ClusterTime now,
                            std::vector<Notice>& alarms) {
  const Duration offset = calendar_offset(state);
  for (const auto& [id, node] : state.nodes) {
    if (synced_member(state, id) == nullptr) continue;
    const Duration difference =
        std::chrono::abs(Duration(node.checks.calendar.clock_offset_ms) - offset);
    if (difference > kMaxClockDifference) {
      alarms.push_back(notice::alarm_clock_differs(node.name, difference));
    }
    for (const auto& [path, expires] : node.checks.calendar.expiring) {
      if (!expires) {
        alarms.push_back(notice::alarm_certificate_unreadable(node.name, path));
      } else if (*expires > now + offset) {
        alarms.push_back(notice::alarm_certificate_expires(node.name, path, *expires));
      } else {
        alarms.push_back(notice::alarm_certificate_expired(node.name, path, *expires));
      }
    }
  }
}

}  // namespace clusterd
