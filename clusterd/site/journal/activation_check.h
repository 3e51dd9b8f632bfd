// The preconditions of an activation. The activation checks them before it gives up any recovery
// point (V4), and the receiving node checks them periodically for `site check` (V12).
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>

#include "clusterd/site/journal/opened_images.h"
#include "clusterd/site/journal/replica_writer.h"

namespace clusterd::site {

struct ActivationMeans {
  bool is_rehearsal = false;  // no activation follows
  bool is_pinned = false;     // a test has the disks open
  std::size_t sharing = 1;    // the number of VMs that may need room on the same storage
  // Applies the next batch of deltas up to the given point, with undo deltas. Returns false if none
  // can be applied now.
  std::function<Result<bool>(std::uint64_t)> apply_batch;
  OpenedImages* opened = nullptr;  // a rehearsal needs it
};

// Fails unless the prepared replica has the point of `task`, its journal can be read and written,
// its disks can be opened, and they have room for the deltas. If the room is in doubt, this applies
// the deltas reversibly. Blocks.
[[nodiscard]] Status check_activation(const ReplicaJob& job, const ReplicaWriter& writer,
                                      const RunReplicationTask& task, const ActivationMeans& means);

}  // namespace clusterd::site
