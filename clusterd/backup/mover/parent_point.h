// Finds the parent of a backup: a sealed point since which a dirty bitmap has all changes.
//
// Each call of restic spends half a second on deriving its key. A local cache therefore remembers
// the last point that this host has sealed for each VM. Losing it costs two more calls.
#pragma once

#include <optional>
#include <string>

#include "clusterd/backup/mover/catalog.h"
#include "clusterd/backup/mover/restic.h"
#include "clusterd/backup/protocol/protocol.h"

namespace clusterd::mover {

struct ParentPoint {
  std::string snapshot;
  Manifest manifest;
};

// Returns the cached point if a bitmap of `backup` refers to it, and if it is sorted before the new
// point. It may have been deleted since.
[[nodiscard]] std::optional<ParentPoint> cached_parent(const Repository& repository,
                                                       const Backup& backup);
// Returns the newest point to which a bitmap refers, or nullopt if there is none.
[[nodiscard]] Outcome<std::optional<ParentPoint>> stored_parent(const Restic& restic,
                                                                const Catalog& catalog,
                                                                const Backup& backup);
// Replaces the VM's entry in the cache. A failure only makes the next backup slower.
void cache_parent(const Repository& repository, ParentPoint sealed, std::int64_t order);

}  // namespace clusterd::mover
