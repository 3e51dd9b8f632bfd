// How long an acknowledgement lasts, as clusterctl and the HTTP API accept it.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/acknowledgement.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/model/limits.h"

namespace clusterd {

// Returns the period for a text such as "7d", or the default for an empty text. Returns nullopt
// unless the text is a positive duration of at most 366 days.
[[nodiscard]] inline std::optional<Duration> parse_acknowledgement_period(const std::string& text) {
  if (text.empty()) return AcknowledgeAlarm::kDefaultPeriod;
  const std::uint64_t ms = parse_quantity(text, schema::Kind::duration).value_or(0);
  if (ms == 0 || ms > static_cast<std::uint64_t>(limits::kDuration.count())) return std::nullopt;
  return Duration(ms);
}

}  // namespace clusterd
