#include "clusterd/os/storage_user.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <system_error>

#include "clusterd/os/descriptor.h"
#include "clusterd/os/mounts.h"
#include "clusterd/os/trusted_path.h"

namespace clusterd {
namespace {

bool is_access_denied(const std::string& path) {
  return ::faccessat(AT_FDCWD, path.c_str(), R_OK | W_OK, AT_EACCESS) != 0 && errno == EACCES;
}

// Returns the nearest directory above `path` that this thread can examine.
std::string visible_directory_of(std::filesystem::path path) {
  struct stat status{};
  path = path.parent_path();
  while (path.has_relative_path() && ::stat(path.c_str(), &status) != 0 &&
         (errno == ENOENT || errno == EACCES)) {
    path = path.parent_path();
  }
  return path;
}

bool is_closed(const std::string& path) {
  return is_access_denied(path) || is_access_denied(visible_directory_of(path));
}

bool is_missing_or_open_to_all(const std::string& path) {
  struct stat status{};
  return ::stat(path.c_str(), &status) == 0 ? (status.st_mode & S_IWOTH) != 0 : errno == ENOENT;
}

// The owner of a directory can open it to the squashed root, but cannot give a file to root.
bool squashes_root(const std::string& mount_point) {
  if (::faccessat(AT_FDCWD, mount_point.c_str(), W_OK, AT_EACCESS) != 0) return errno == EACCES;
  struct stat status{};
  if (::stat(mount_point.c_str(), &status) != 0) return true;
  if (status.st_uid == 0 && (status.st_mode & (S_IWGRP | S_IWOTH)) == 0) return false;
  std::string name = mount_point + "/.clusterd-probe-XXXXXX";
  Descriptor probe(::mkostemp(name.data(), O_CLOEXEC));
  if (!probe) return true;
  const bool belongs_to_root = ::fstat(probe.get(), &status) == 0 && status.st_uid == 0;
  probe.reset();  // NFS renames an open file instead of removing it
  ::unlink(name.c_str());
  return !belongs_to_root;
}

helper::Account switch_account(const helper::Account& account) {
  const auto gid = static_cast<gid_t>(::setfsgid(account.gid));
  return {static_cast<uid_t>(::setfsuid(account.uid)), gid};
}

// The call rejects the invalid id, and returns the current one.
bool is_acting_as_root() {
  return ::setfsuid(static_cast<uid_t>(-1)) == 0;
}

}  // namespace

bool needs_qemu_user(const std::string& path) {
  if (::geteuid() != 0) return false;
  if (is_closed(path) || leaves_shared_storage(path)) return true;
  // Other clients can change all that is below the mount point at any time, so it decides.
  const ResolvedPath entered = resolve_trusted_links(path);
  if (entered.shared_device && squashes_root(mount_point_named_by(entered.path))) return true;
  // Any user could replace root's new files where all may write.
  const std::string directory = std::filesystem::path(path).parent_path();
  struct statfs system{};
  return ::statfs(directory.c_str(), &system) == 0 && system.f_type == NFS_SUPER_MAGIC &&
         is_missing_or_open_to_all(directory) && is_missing_or_open_to_all(path);
}

bool leaves_shared_storage(const std::string& path) {
  if (::geteuid() != 0) return false;
  const ResolvedPath entered = resolve_trusted_links(path);
  if (!entered.shared_device) return false;
  std::error_code unreadable;
  const std::string real = std::filesystem::weakly_canonical(entered.path, unreadable);
  return !unreadable && !resolve_trusted_links(real).shared_device;
}

StorageUser stand_in_for_root(const std::string& path) {
  if (::geteuid() != 0 || !is_closed(path) || !is_acting_as_root()) return std::nullopt;
  // The suffix follows a link to the directory.
  for (const std::string& owned : {path, visible_directory_of(path) + "/"}) {
    struct stat status{};
    if (::lstat(owned.c_str(), &status) == 0 && status.st_uid != 0) {
      return helper::Account{status.st_uid, status.st_gid};
    }
  }
  return std::nullopt;
}

ActingAs::ActingAs(const StorageUser& user) {
  if (user) previous_ = switch_account(*user);
}

ActingAs::~ActingAs() {
  if (!previous_) return;
  switch_account(*previous_);
  ::prctl(PR_SET_DUMPABLE, 1);  // each switch turns off the daemon's core dumps
}

}  // namespace clusterd
