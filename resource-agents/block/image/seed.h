// Seeding fills new disks from a repository. Backups implement it and sites use it, and the daemon
// connects the two.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "clusterd/model/data/backup.h"
#include "resource-agents/block/image/destination.h"

namespace clusterd::block {

// Returns an existing image of `size` bytes for the disk `id`, which had `target` in the restore
// point, or nullopt to skip that disk. `id` is 0 if the point has none for it.
using ProvideDisk = std::function<Result<std::optional<Destination>>(
    DiskId id, const std::string& target, std::uint64_t size)>;

// Writes the newest content of the VM's disks that the repository has to the images that `provide`
// returns, and closes them. Returns false if the repository has nothing of this VM. Blocks.
using SeedDisks = std::function<Result<bool>(const JobContext&, const RepositoryAccess&, VmId,
                                             const ProvideDisk& provide)>;

}  // namespace clusterd::block
