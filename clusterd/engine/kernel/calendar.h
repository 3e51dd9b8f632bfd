// The real calendar, as the wall clocks of the nodes show it. The cluster time does not follow
// steps of these clocks (R15), so dates and daily windows must add calendar_offset() to it.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// A larger difference between two clocks raises an alarm.
inline constexpr Duration kMaxClockDifference = std::chrono::seconds(15);

// Stores the report, and corrects the dates of the history that then lie in the future. Rejects a
// sender that is not a synced member.
std::optional<Notice> on(ApplyContext& entry, const ReportCalendar& body);

// Returns the real time minus the cluster time: the median over the clocks of the synced members,
// so that a minority of wrong clocks has no effect. Of two middle values, it takes the one that is
// closer to the cluster time. Returns 0 without members. Takes O(nodes).
[[nodiscard]] Duration calendar_offset(const ClusterState& state);

// Returns the real date of the cluster time `time`, and never a date before 1970.
[[nodiscard]] ClusterTime date_of(const ClusterState& state, ClusterTime time);

// Returns date_of() for a record in the state, or nullopt if that equals `time`.
[[nodiscard]] std::optional<ClusterTime> differing_date(const ClusterState& state,
                                                        ClusterTime time);

// Appends the alarms about the clocks and the certificates of the synced members. `now` is the
// cluster time.
void report_calendar_alarms(const ClusterState& state, ClusterTime now,
                            std::vector<Notice>& alarms);

}  // namespace clusterd
