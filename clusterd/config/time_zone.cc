#include "clusterd/config/time_zone.h"

#include <cctz/time_zone.h>

namespace clusterd::config {

std::optional<UtcOffsets> read_time_zone(const std::string& name) {
  // Names of zones begin with a capital letter. That excludes paths, and "localtime", whose meaning
  // would depend on the host on which the operator runs the command.
  const bool is_name = !name.empty() && name.front() >= 'A' && name.front() <= 'Z' &&
                       name.find('.') == std::string::npos;
  cctz::time_zone zone;
  if (!is_name || !cctz::load_time_zone(name, &zone)) return std::nullopt;
  const auto new_year = [](int year) {
    return cctz::convert(cctz::civil_second(year), cctz::utc_time_zone());
  };
  UtcOffsets offsets;
  cctz::time_zone::civil_transition change;
  for (auto at = new_year(2020); at < new_year(2100); at = zone.lookup(change.to).trans) {
    offsets[static_cast<std::uint32_t>(at.time_since_epoch().count())] = zone.lookup(at).offset;
    if (!zone.next_transition(at, &change)) break;
  }
  return offsets;
}

}  // namespace clusterd::config
