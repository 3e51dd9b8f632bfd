// Formats times, counts and states for the page.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/model/api/report.h"

namespace clusterd::web {

// Returns `text` as a value in the query of a URL.
[[nodiscard]] std::string url_encode(std::string_view text);

// Return the parts "03:12:07" and "2026-12-17" of a time, in UTC.
[[nodiscard]] std::string clock_of(ClusterTime time);
[[nodiscard]] std::string day_of(ClusterTime time);

// Returns the public name of an enumerator as words, such as "daemon down" for "daemon_down".
[[nodiscard]] std::string as_words(std::string_view name);

// Returns the count followed by the form that agrees with it, such as "1 VM" or "2 VMs".
[[nodiscard]] std::string count_text(std::size_t count, const char* one, const char* many);

// Returns "a", "a and b" or "a, b and c". A long list ends with "and 5 more".
[[nodiscard]] std::string prose_list(const std::vector<std::string>& names);

// The severity of a state, from worst to best. Its name is a CSS class and the id of an icon.
enum class Tone { bad, warn, busy, off, ok };
[[nodiscard]] const char* css_class(Tone tone);
[[nodiscard]] Tone tone_of(NodeStatus state);
[[nodiscard]] Tone tone_of(VmStatus state, Health health);

}  // namespace clusterd::web
