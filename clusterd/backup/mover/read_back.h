// Reads the data of a point from its repository, and compares it with the digests that were taken
// from the disks.
#pragma once

#include "clusterd/backup/mover/restic.h"
#include "clusterd/backup/protocol/protocol.h"

namespace clusterd::mover {

// Reads the manifest and the segments of an unsealed point that have `stamp`, or all of them with
// kEveryStamp. Returns the manifest. Fails with repository_damaged if data is unreadable or wrong.
[[nodiscard]] Outcome<Manifest> read_back_unsealed(const Restic& restic, const Point& point,
                                                   Stamp stamp);

}  // namespace clusterd::mover
