// `clusterd-replicator apply`: verifies deltas, writes them to disks, or hashes the result.
#pragma once

#include "resource-agents/site/delta/apply_request.h"
#include "resource-agents/site/delta/replicator_result.h"

namespace clusterd::site {

// Performs the request, and reports progress to the caller. Stops at the first failure.
[[nodiscard]] ReplicatorResult apply_deltas(const ApplyRequest& request);

}  // namespace clusterd::site
