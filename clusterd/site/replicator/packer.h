// `clusterd-replicator pack`: reads the changed blocks of a capture, and compresses them to a file.
#pragma once

#include "clusterd/site/delta/pack_request.h"
#include "clusterd/site/delta/replicator_result.h"

namespace clusterd::site {

// Performs the request, and reports progress to the caller. Fails when the caller has ended.
[[nodiscard]] ReplicatorResult pack_blocks(const PackRequest& request);

}  // namespace clusterd::site
