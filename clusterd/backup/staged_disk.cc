#include "clusterd/backup/staged_disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cstdio>
#include <tuple>

#include "clusterd/model/vm/stale_files.h"
#include "clusterd/os/file.h"
#include "resource-agents/block/image/overlay.h"

namespace clusterd::backup {
namespace {

// Stays free for the other guests on the storage, in addition to a tenth of the staged data.
constexpr std::uint64_t kStagingMargin = 256U << 20;

std::string staged_path(const block::Destination& disk) {
  return disk.image.path + std::string(kStagedFileSuffix);
}

}  // namespace

bool can_stage(const block::Destination& disk, std::uint64_t bytes) {
  if (!disk.is_file() || !disk.overwrite) return false;
  const block::ActingAs acting(disk.image.user);
  const char* const path = disk.image.path.c_str();
  struct statx status {};
  struct statvfs space {};
  return ::statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS, &status) == 0 &&
         S_ISREG(status.stx_mode) && status.stx_nlink == 1 &&
         (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) == 0 &&
         ::lgetxattr(path, "system.posix_acl_access", nullptr, 0) <= 0 &&
         ::statvfs(path, &space) == 0 &&
         space.f_bavail * space.f_frsize >= bytes + bytes / 10 + kStagingMargin;
}

Status discard_staged(const block::Destination& disk) {
  if (!disk.is_file()) return ok_status();
  const block::ActingAs acting(disk.image.user);
  const std::string path = staged_path(disk);
  if (::unlink(path.c_str()) == 0 || errno == ENOENT) return ok_status();
  return system_error("cannot remove " + path, errno);
}

StagedDisk::StagedDisk(const block::Destination& disk, Kind kind)
    : disk_(disk),
      kind_(kind),
      staged_(kind == Kind::overlay ? disk.as_overlay(staged_path(disk))
                                    : disk.as_new_file(staged_path(disk))) {}

// The next restore of the disk repeats this, and reports a failure.
StagedDisk::~StagedDisk() {
  std::ignore = discard_staged(disk_);
}

Status StagedDisk::create(const block::JobContext& context, std::uint64_t size) const {
  return block::create_image(context, staged_, size);
}

Status StagedDisk::install(const block::JobContext& context) const {
  if (kind_ == Kind::overlay) {
    const auto merged =
        block::run_qemu_img(context, staged_.image, "commit", {"-q", "-d", staged_.image.name()});
    return merged ? block::allocate_first_block(disk_.image) : merged.error();
  }
  const block::ActingAs acting(disk_.image.user);
  const std::string& path = disk_.image.path;
  const char* const staged = staged_.image.path.c_str();
  const Descriptor file(::open(staged, O_RDWR | O_CLOEXEC | O_NOFOLLOW));
  struct stat old {};
  // QEMU's user cannot give a file away, and needs no other owner.
  const bool done = file && ::stat(path.c_str(), &old) == 0 &&
                    (disk_.image.user || ::fchown(file.get(), old.st_uid, old.st_gid) == 0) &&
                    ::fchmod(file.get(), old.st_mode & 0777) == 0 && ::fsync(file.get()) == 0 &&
                    ::rename(staged, path.c_str()) == 0;
  return done ? sync_directory_of(path) : system_error("cannot replace " + path, errno);
}

}  // namespace clusterd::backup
