// Access to files on shared storage as another user than root. A file server may take root's rights
// away (root_squash), and its other clients can make symbolic links to the files of this host.
// Every function can block on the storage. In a process of another user, none has an effect.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "clusterd/os/helper/users.h"

namespace clusterd {

// The account with which a file is accessed; nullopt stands for the daemon's own.
using StorageUser = std::optional<helper::Account>;

// Returns whether the file `path`, which may be missing, and new files beside it have to be
// accessed as QEMU's user. On a file system that squashes root, no other client can make it false.
[[nodiscard]] bool needs_qemu_user(const std::string& path);

// Returns whether a symbolic link on a shared file system leads `path` to storage of this host.
[[nodiscard]] bool leaves_shared_storage(const std::string& path);

// For callers that cannot ask libvirt for QEMU's user. If root may not write to `path` or to its
// directory, returns the owner of the file, or that of the directory if the file is missing or
// belongs to root. Other clients choose that owner, so the caller must still distrust links.
[[nodiscard]] StorageUser stand_in_for_root(const std::string& path);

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

}  // namespace clusterd
