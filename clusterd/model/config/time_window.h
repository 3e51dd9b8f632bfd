// A daily time window, such as "22:00-06:00 UTC+01:00".
//
// The time zone is a fixed offset and is mandatory. A named zone would make the schedule depend on
// the time zone database of whichever node is the coordinator.
#pragma once

#include <optional>
#include <string_view>

#include "clusterd/base/time.h"

namespace clusterd {

class TimeWindow {
 public:
  // Accepts "HH:MM-HH:MM UTC" with two different times, optionally followed by "+HH:MM" or
  // "-HH:MM". The start is inclusive, and the end is exclusive.
  [[nodiscard]] static std::optional<TimeWindow> parse(std::string_view text);

  // Returns the latest opening of the window that is not after `at`.
  [[nodiscard]] ClusterTime last_opening(ClusterTime at) const;
  // Returns `at` if the window is open then, and otherwise its next opening.
  [[nodiscard]] ClusterTime next_open(ClusterTime at) const;

  static constexpr Duration kDay = std::chrono::hours(24);

 private:
  TimeWindow(Duration start, Duration length) : start_(start), length_(length) {}

  Duration start_;  // after midnight UTC
  Duration length_;
};

}  // namespace clusterd
