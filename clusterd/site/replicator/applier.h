// `clusterd-replicator apply`: verifies deltas, writes them to disks, or hashes the result.
#pragma once

#include "clusterd/site/delta/apply_request.h"
#include "clusterd/site/delta/replicator_result.h"

namespace clusterd::site {

// Performs the request, and reports progress to the caller. Stops at the first failure.
[[nodiscard]] ReplicatorResult apply_deltas(const ApplyRequest& request);

}  // namespace clusterd::site
