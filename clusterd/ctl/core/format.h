// Formats the parts of the daemon's JSON (docs/reference/api.md) that several commands print. Like
// all format_*() functions of clusterctl, these throw Json::exception if a key is missing.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns the value at `key` as text. A notice becomes its message, and null becomes `if_null`.
[[nodiscard]] std::string field(const Json& object, const char* key, std::string_view if_null = "");

// Returns the number of milliseconds at `key`, or nullopt if the value is null.
[[nodiscard]] std::optional<Duration> duration_field(const Json& object, const char* key);

// Joins an array of strings or, with `key`, that field of each object in an array.
[[nodiscard]] std::string join_names(const Json& array, const char* key = nullptr);

// Returns "1 VM" or "2 VMs".
[[nodiscard]] std::string count_of(std::uint64_t count, std::string_view noun);

enum class Colour : std::uint8_t { green, yellow, red };

// Wraps the text in terminal escape sequences if `enabled` is true.
[[nodiscard]] std::string colourize(std::string_view text, Colour colour, bool enabled);

// Describes how many node failures the cluster tolerates, in lines of which the first begins with
// `label`. Returns an empty string if `reserve` is null.
[[nodiscard]] std::string format_reserve(std::string_view label, const Json& reserve, bool colour);

// Returns the message of a history event, and the user if the event records a command.
[[nodiscard]] std::string format_event(const Json& event);

// Returns one line for each event, with the time in the format that `history --since` accepts.
[[nodiscard]] std::string format_events(const Json& events);

}  // namespace clusterd::ctl
