// The JSON form of a notice: {"code": "...", "args": {...}, "message": "..."}.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <vector>

#include "clusterd/base/notice.h"

namespace clusterd {

// `args` maps the names of the parameters to their values: durations in milliseconds, sizes in
// bytes, times in RFC 3339, and nested notices as objects. For a code that this version does not
// know, the keys are the positions "0", "1", and so on. Cannot fail.
[[nodiscard]] nlohmann::ordered_json notice_json(const Notice& notice);
// Returns null if there is no notice.
[[nodiscard]] nlohmann::ordered_json notice_json(const std::optional<Notice>& notice);
// Returns an array.
[[nodiscard]] nlohmann::ordered_json notice_json(const std::vector<Notice>& notices);

}  // namespace clusterd
