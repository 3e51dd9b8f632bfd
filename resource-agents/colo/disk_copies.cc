#include "resource-agents/colo/disk_copies.h"

#include <endian.h>
#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <filesystem>

#include "clusterd/model/task.h"
#include "clusterd/model/vm/stale_files.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "resource-agents/block/image/overlay.h"

namespace clusterd::colo {
namespace {

namespace fs = std::filesystem;

// Other guests on the file system pause when it is full.
constexpr std::uint64_t kSpareSpace = 256 << 20;

std::string copy_prefix(VmId vm) {
  return std::string(kSecondaryFilePrefix) + vm.str() + "-";
}

// QEMU has the image open, so qemu-img might read a table that is being changed. The size is the
// big-endian number at byte 24 of the header (QEMU's docs/interop/qcow2.rst).
Result<std::uint64_t> virtual_size(const Descriptor& file, const struct stat& status,
                                   const domain::PairMetadata& disk) {
  if (disk.format == "raw") return static_cast<std::uint64_t>(status.st_size);
  if (disk.format != "qcow2") return Error{disk.declared + " is neither a raw nor a qcow2 image"};
  std::uint64_t size = 0;
  if (::pread(file.get(), &size, sizeof size, 24) != sizeof size) {
    return Error{disk.declared + " has no qcow2 header"};
  }
  return be64toh(size);
}

// qemu-img runs as root, which the storage may not admit.
Result<std::string> empty_qcow2(const std::string& scratch, std::uint64_t size) {
  if (const Status removed = remove_file(scratch); !removed) return removed.error();
  if (const Status created = block::create_overlay(scratch, size); !created) return created.error();
  const auto content = read_file(scratch);
  const Status removed = remove_file(scratch);
  if (!content || !removed) return content ? removed.error() : content.error();
  return content.value().value_or("");
}

Status require_space(const Descriptor& file, const struct stat& status, const std::string& path) {
  struct statvfs space {};
  if (::fstatvfs(file.get(), &space) != 0) return system_error("cannot examine " + path, errno);
  const std::uint64_t available = space.f_bavail * space.f_frsize;
  const std::uint64_t needed = static_cast<std::uint64_t>(status.st_blocks) * 512 + kSpareSpace;
  if (available >= needed) return ok_status();
  return Error{fmt::format("the file system of {} has {} MiB available, but a copy needs {} MiB",
                           path, available >> 20, needed >> 20)};
}

// Opens the file, because NFS may answer stat() from its cache.
bool has_inode(const std::string& path, std::uint64_t inode) {
  const Descriptor file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  struct stat status {};
  return ::fstat(file.get(), &status) == 0 && status.st_ino == inode;
}

// No secondary can create or rename a copy in such a directory.
bool is_closed_to_copies(const fs::path& directory) {
  return ::faccessat(AT_FDCWD, directory.c_str(), W_OK, AT_EACCESS) != 0 &&
         (errno == EACCES || errno == EROFS);
}

}  // namespace

Result<block::StorageUser> storage_user(libvirt::Session& session, const std::string& xml,
                                        const std::string& path) {
  if (!block::needs_qemu_user(path)) return block::StorageUser();
  const auto uid = block::qemu_uid(session, xml);
  const auto account = uid ? helper::find_account(uid.value()) : uid.error();
  if (!account) return account.error();
  return block::StorageUser(account.value());
}

Result<domain::PairMetadata> create_copy(domain::PairMetadata disk, VmId vm, OpId id,
                                         const block::StorageUser& user,
                                         const std::string& scratch) {
  struct stat status {};
  Result<std::uint64_t> size = std::uint64_t{0};
  {
    const block::ActingAs acting(user);
    std::error_code error;
    disk.replaces = fs::canonical(disk.declared, error);
    if (error) return system_error("cannot find " + disk.declared, error.value());
    const Descriptor file(::open(disk.replaces.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    if (::fstat(file.get(), &status) != 0)
      return system_error("cannot open " + disk.declared, errno);
    // Its other names would keep the outdated content after a takeover.
    if (!S_ISREG(status.st_mode) || status.st_nlink != 1) {
      return Error{disk.declared + " is not a regular file with a single name"};
    }
    if (const Status space = require_space(file, status, disk.declared); !space)
      return space.error();
    size = virtual_size(file, status, disk);
  }
  if (!size) return size.error();
  const bool is_raw = disk.format == "raw";
  const auto header = is_raw ? std::string() : empty_qcow2(scratch, size.value());
  if (!header) return header.error();
  const block::ActingAs acting(user);
  disk.is_secondary = true;
  disk.copy = fs::path(disk.replaces).replace_filename(copy_prefix(vm) + id.str());
  const Descriptor copy(::open(disk.copy.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  struct stat created {};
  if (!copy || !write_fully(copy.get(), 0, header.value()) ||
      (is_raw && ::ftruncate(copy.get(), static_cast<off_t>(size.value())) != 0) ||
      (!user && ::fchown(copy.get(), status.st_uid, status.st_gid) != 0) ||
      ::fchmod(copy.get(), status.st_mode & 0666) != 0 || ::fsync(copy.get()) != 0 ||
      ::fstat(copy.get(), &created) != 0) {
    return system_error("cannot create " + disk.copy, errno);
  }
  disk.inode = created.st_ino;
  disk.replaced_inode = status.st_ino;
  return disk;
}

Status install_copy(const domain::PairMetadata& disk, const block::StorageUser& user) {
  const block::ActingAs acting(user);
  // Otherwise the primary's file would remain under another name, and look like the current disk.
  if (!has_inode(disk.replaces, disk.replaced_inode) && !has_inode(disk.replaces, disk.inode)) {
    return Error{disk.replaces + " cannot be opened, or is no longer the primary's file"};
  }
  // NFS may also report ENOENT for a rename that it has repeated.
  if (::rename(disk.copy.c_str(), disk.replaces.c_str()) != 0 && errno != ENOENT) {
    return system_error("cannot rename " + disk.copy + " to " + disk.replaces, errno);
  }
  if (const Status synced = sync_directory_of(disk.replaces); !synced) return synced;
  if (has_inode(disk.declared, disk.inode)) return ok_status();
  return Error{"the copy " + disk.copy + " is not at " + disk.declared + " after its renaming"};
}

Status remove_copies_beside(const std::string& path, VmId vm, OpId before,
                            const block::StorageUser& user) {
  const block::ActingAs acting(user);
  std::error_code error;
  const fs::path directory = fs::weakly_canonical(path, error).parent_path();
  if (error) return system_error("cannot find " + path, error.value());
  const auto names = list_directory(directory, IfMissing::empty);
  if (!names) return is_closed_to_copies(directory) ? ok_status() : names.error();
  const std::string prefix = copy_prefix(vm);
  for (const std::string& name : names.value()) {
    const auto id =
        name.starts_with(prefix) ? TaskId::parse(name.substr(prefix.size())) : std::nullopt;
    if (!id || id->entry >= before) continue;
    if (const Status removed = remove_file(directory / name); !removed) return removed;
  }
  return ok_status();
}

}  // namespace clusterd::colo
