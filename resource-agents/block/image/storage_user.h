// Access to disk files as QEMU's user, for NFS servers that take root's rights away (root_squash).
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "clusterd/os/helper/users.h"

namespace clusterd::block {

using helper::Account;

// The account with which a file is accessed; nullopt stands for the daemon's own.
using StorageUser = std::optional<Account>;

// Returns whether the file `path`, which may be missing, and new files beside it have to be
// accessed as QEMU's user. Can block on the storage.
[[nodiscard]] bool needs_qemu_user(const std::string& path);

// While this object exists, the calling thread accesses files as `user`. Other threads and programs
// that the thread starts are not affected.
class ActingAs {
 public:
  explicit ActingAs(const StorageUser& user);
  ~ActingAs();
  ActingAs(const ActingAs&) = delete;
  ActingAs& operator=(const ActingAs&) = delete;

 private:
  StorageUser previous_;
};

}  // namespace clusterd::block
