// A daily time window, such as "22:00-06:00" in the cluster's time zone, or "22:00-06:00
// UTC+01:00".
#pragma once

#include <optional>
#include <string_view>

#include "clusterd/base/time.h"
#include "clusterd/model/config/utc_offsets.h"

namespace clusterd {

class TimeWindow {
 public:
  // Accepts "HH:MM-HH:MM" with two different times. The start is inclusive, and the end is
  // exclusive. " UTC", " UTC+HH:MM" or " UTC-HH:MM" may follow. Otherwise the times are local times
  // of `zone`, which must outlive the result, and the text is invalid if `zone` is empty.
  // `calendar_offset` is the real time minus the times that the other functions take and return.
  [[nodiscard]] static std::optional<TimeWindow> parse(std::string_view text,
                                                       const UtcOffsets& zone,
                                                       Duration calendar_offset = Duration(0));

  // Returns the time that follows the latest opening not after `at` by `interval` in local time. A
  // day thus lasts 23 or 25 hours when daylight saving time begins or ends.
  [[nodiscard]] ClusterTime after_last_opening(ClusterTime at, Duration interval) const;
  // Returns `at` if the window is open then, and otherwise its next opening.
  [[nodiscard]] ClusterTime next_open(ClusterTime at) const;

  static constexpr Duration kDay = std::chrono::hours(24);

 private:
  TimeWindow() = default;

  // A local time is a Duration since the local midnight of 1970-01-01.
  [[nodiscard]] Duration offset_at(ClusterTime at) const;
  [[nodiscard]] ClusterTime time_of(Duration local) const;
  [[nodiscard]] Duration last_local_opening(ClusterTime at) const;

  Duration start_{0};  // after local midnight
  Duration length_{0};
  const UtcOffsets* zone_ = nullptr;  // null: the fixed offset applies
  Duration fixed_offset_{0};
  Duration calendar_offset_{0};
};

}  // namespace clusterd
