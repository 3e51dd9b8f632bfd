// A fingerprint records the extent of a problem, so that a later state can be recognized as worse
// than the one that an operator has acknowledged (docs/design/interfaces.md#acknowledgements).
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "clusterd/notices/alarms.h"

namespace clusterd {

// Returns the fingerprint, a printable text of at most 2,048 bytes. Returns nullopt if the group
// cannot be acknowledged: it is critical, would hide worse states, or has too many different
// alarms. Takes O(n log n) time for n alarms.
[[nodiscard]] std::optional<std::string> fingerprint_of(const AlarmGroup& group);

// Returns whether the group is no worse than it was when it had `fingerprint`: it is not critical,
// and has no other alarm, object or cause, and no higher count. The objects of a group with very
// many are only counted. A malformed fingerprint covers nothing. Cannot fail.
[[nodiscard]] bool is_covered_by(const AlarmGroup& group, std::string_view fingerprint);

}  // namespace clusterd
