// Formats the parts of reports that several commands print.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/core/session.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/data/point_disks.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {

// Returns the JSON of a report, for --json.
template <class Report>
[[nodiscard]] Json json_of(const Report& report) {
  return Json::parse(to_json(report));
}

template <class Enum>
[[nodiscard]] std::string text_of(Enum value) {
  return std::string(public_name(value));
}

[[nodiscard]] inline std::string or_dash(const std::string& text) {
  return text.empty() ? "-" : text;
}

// Returns the value at `key` as text, for JSON that read_report() does not cover. A notice becomes
// its message, and null becomes empty. Throws Json::exception if the key is missing.
[[nodiscard]] std::string field(const Json& object, const char* key);

// Returns "1 VM" or "2 VMs".
[[nodiscard]] std::string count_of(std::uint64_t count, std::string_view noun);

// Describe the disks of a restore point or a recovery point. The text is like "vda, vdb (missing)".
[[nodiscard]] std::string format_point_disks(const PointDisks& disks);
[[nodiscard]] Json point_disks_json(const PointDisks& disks);

enum class Colour : std::uint8_t { green, yellow, red };

// Wraps the text in terminal escape sequences if `enabled` is true.
[[nodiscard]] std::string colourize(std::string_view text, Colour colour, bool enabled);

// Describes how many node failures the cluster tolerates, in lines of which the first begins with
// `label`. Only with `verbose` does it explain the requirements that are met. Returns an empty
// string without a `reserve`.
[[nodiscard]] std::string format_reserve(std::string_view label,
                                         const std::optional<ReserveReport>& reserve, bool colour,
                                         bool verbose);

// Returns whether text output lists the event. A new membership is listed only with `verbose`,
// because the events of the nodes that joined or left state the same without an epoch.
[[nodiscard]] bool is_event_listed(const HistoryEvent& event, bool verbose);

// Returns the message of a history event, and the user if the event records a command.
[[nodiscard]] std::string format_event(const HistoryEvent& event);

// Returns the same as a line, with the time in the format that `history --since` accepts.
[[nodiscard]] std::string format_event_line(const HistoryEvent& event);

}  // namespace clusterd::ctl
