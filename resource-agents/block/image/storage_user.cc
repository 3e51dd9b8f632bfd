#include "resource-agents/block/image/storage_user.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

namespace clusterd::block {
namespace {

bool is_access_denied(const std::string& path) {
  return ::faccessat(AT_FDCWD, path.c_str(), R_OK | W_OK, AT_EACCESS) != 0 && errno == EACCES;
}

bool is_missing_or_open_to_all(const std::string& path) {
  struct stat status {};
  return ::stat(path.c_str(), &status) == 0 ? (status.st_mode & S_IWOTH) != 0 : errno == ENOENT;
}

Account switch_account(const Account& account) {
  const auto gid = static_cast<gid_t>(::setfsgid(account.gid));
  return {static_cast<uid_t>(::setfsuid(account.uid)), gid};
}

}  // namespace

bool needs_qemu_user(const std::string& path) {
  if (::geteuid() != 0) return false;
  const std::string directory = std::filesystem::path(path).parent_path();
  if (is_access_denied(directory) || is_access_denied(path)) return true;
  // Squashing does not show where all users may write, but QEMU could not open root's new files.
  struct statfs system {};
  return ::statfs(directory.c_str(), &system) == 0 && system.f_type == NFS_SUPER_MAGIC &&
         is_missing_or_open_to_all(directory) && is_missing_or_open_to_all(path);
}

ActingAs::ActingAs(const StorageUser& user) {
  if (user) previous_ = switch_account(*user);
}

ActingAs::~ActingAs() {
  if (!previous_) return;
  switch_account(*previous_);
  ::prctl(PR_SET_DUMPABLE, 1);  // each switch turns off the daemon's core dumps
}

}  // namespace clusterd::block
