// Describes requests for the audit trail, without their secrets.
#pragma once

#include <nlohmann/json.hpp>

#include "clusterd/model/api/control.h"

namespace clusterd::audit {

using Json = nlohmann::ordered_json;

// Return {"action", "targets", "arguments"}. The input need not be valid: all texts are sanitized
// and shortened. Arguments that are unset are omitted.
[[nodiscard]] Json describe(const AuditAction& action);
[[nodiscard]] Json describe(const ControlRequest& request);

// Returns {"targets", "compared_with", "runs_as_root", "changes"} for a valid request: what it
// would change in `current`. It may take a second for thousands of VMs.
[[nodiscard]] Json describe_change(const ApplyConfiguration& request, const Configuration& current);

// Returns a record as one line of ASCII. To fit into about `limit` bytes, it leaves out items of
// the lists, those of "runs_as_root" last, and counts them in "omitted".
[[nodiscard]] std::string encode_record(Json record, std::size_t limit);

}  // namespace clusterd::audit
