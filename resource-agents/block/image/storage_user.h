// Access to disk files as QEMU's user, for NFS servers that take root's rights away (root_squash).
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"

namespace clusterd::block {

struct Account {
  uid_t uid = 0;
  gid_t gid = 0;
};

// The account with which a file is accessed; nullopt stands for the daemon's own.
using StorageUser = std::optional<Account>;

// Returns whether the file `path`, which may be missing, and new files beside it have to be
// accessed as QEMU's user. Can block on the storage.
[[nodiscard]] bool needs_qemu_user(const std::string& path);

// Fails if the system's user database does not have `uid`.
[[nodiscard]] Result<Account> find_account(uid_t uid);

// Returns the words to put before a command, so that it runs as `user` and is killed when the
// thread that has started it ends.
[[nodiscard]] std::vector<std::string> command_prefix(const StorageUser& user);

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
