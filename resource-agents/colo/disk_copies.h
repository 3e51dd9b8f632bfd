// The file that a secondary uses as its disk. It lies beside the declared file, and replaces that
// at a takeover, so that the declared path always names the current disk (F4).
//
// Each function blocks on the storage. `xml` is the VM's domain, whose user accesses the files if
// the storage denies that to root.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/domain/pair_domain.h"
#include "clusterd/model/ids.h"
#include "resource-agents/block/image/storage_user.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::colo {

// Returns the account with which the file `path` and its directory must be accessed.
[[nodiscard]] Result<block::StorageUser> storage_user(libvirt::Session& session,
                                                      const std::string& xml,
                                                      const std::string& path);

// Creates an empty image with the size, format, owner and mode of `disk.declared`, and returns the
// metadata of its secondary `id`. `scratch` is a local path that is overwritten. Fails if the file
// has several names, is neither raw nor qcow2, or if its file system lacks the space for a copy.
[[nodiscard]] Result<domain::PairMetadata> create_copy(domain::PairMetadata disk, VmId vm, OpId id,
                                                       const block::StorageUser& user,
                                                       const std::string& scratch);

// Renames the copy to the declared file, durably. Succeeds if that has happened before, and fails
// if the copy was removed, or if the primary's file was renamed or replaced.
[[nodiscard]] Status install_copy(const domain::PairMetadata& disk, const block::StorageUser& user);

// Removes the copies beside the file `path` of the VM's secondaries before the log entry `before`.
// Succeeds if the file or its directory is missing, or if `user` can neither list nor write the
// directory.
[[nodiscard]] Status remove_copies_beside(const std::string& path, VmId vm, OpId before,
                                          const block::StorageUser& user);

}  // namespace clusterd::colo
