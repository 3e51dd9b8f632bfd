// Finds, checks and writes the disks of a restore. Every call can block on their storage.
#pragma once

#include <string>
#include <vector>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/model/data/restore.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/block/image/seed.h"

namespace clusterd::backup {

// Returns the disks of the domain `xml` that `order` names, without their backing chains, because a
// point has all data. Fails if one of them is not the disk that the operator saw, or cannot be
// written by QEMU's tools, or fails check_stays_encrypted().
[[nodiscard]] Result<std::vector<block::Destination>> find_destinations(libvirt::Session& session,
                                                                        const std::string& xml,
                                                                        const RestoreOrder& order);

// Fails if the existing images among `disks` have no room for `data` even after they were emptied.
// Raw and network disks are not checked. Writes nothing.
[[nodiscard]] Status check_room_in_place(const std::vector<block::Destination>& disks,
                                         const mover::Verified& data);

// Writes the point to the disks, and closes them. `request.disks` has an entry without sockets for
// each of `disks`, in the same order.
[[nodiscard]] mover::Outcome<mover::Restored> write_point(
    const block::JobContext& context, const mover::Repository& repository,
    const std::vector<block::Destination>& disks, mover::Restore request);

// Implements block::SeedDisks with the VM's newest restore point.
[[nodiscard]] Result<bool> seed_disks(const block::JobContext& context,
                                      const RepositoryAccess& access, VmId vm,
                                      const block::ProvideDisk& provide);

}  // namespace clusterd::backup
