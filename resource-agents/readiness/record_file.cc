#include "resource-agents/readiness/record_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <system_error>
#include <tuple>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/model/vm/use_record.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/image_header.h"

namespace clusterd::readiness {
namespace {

// The owner of a directory can replace anything in it. A node whose root is squashed to that user
// can then write what another node has created. Some file systems have neither owners nor modes.
void inherit_owner(const Descriptor& file, const Descriptor& directory, mode_t mode) {
  ::fchmod(file.get(), mode);
  struct stat status{};
  if (::fstat(directory.get(), &status) != 0) return;
  std::ignore = ::fchown(file.get(), status.st_uid, status.st_gid);
}

// Opening a directory also makes an NFS client forget that a file in it did not exist.
Descriptor open_records_of(const std::filesystem::path& disk, bool creates) {
  const Descriptor parent(::open(disk.parent_path().c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!parent) return {};
  const bool is_new = creates && ::mkdirat(parent.get(), kUseRecordDirectory, 0755) == 0;
  if (creates && !is_new && errno != EEXIST) return {};
  Descriptor records(
      ::openat(parent.get(), kUseRecordDirectory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (records && is_new) inherit_owner(records, parent, 0755);
  return records;
}

// Another client of the storage may have put a device there, whose opening would have effects.
Descriptor open_record(const Descriptor& records, const std::filesystem::path& disk, int flags) {
  const std::string name = disk.filename();
  struct stat status{};
  if (::fstatat(records.get(), name.c_str(), &status, AT_SYMLINK_NOFOLLOW) == 0 &&
      (!S_ISREG(status.st_mode) || std::cmp_greater(status.st_size, kUseRecordSize))) {
    errno = EINVAL;
    return {};
  }
  return Descriptor(
      ::openat(records.get(), name.c_str(), flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0644));
}

std::optional<UseRecord> read_record(const Descriptor& file) {
  std::string text(kUseRecordSize, '\0');
  const ssize_t size = ::pread(file.get(), text.data(), text.size(), 0);
  if (size < 0) return std::nullopt;
  text.resize(static_cast<std::size_t>(size));
  return parse_use_record(trimmed(text));
}

// Unlike stat() alone, opening the file makes NFS renew its cached attributes.
bool open_with_status(const std::string& path, Descriptor& file, struct stat& status) {
  file = open_image(path);
  return file && ::fstat(file.get(), &status) == 0;
}

auto modified(const struct stat& status) {
  return std::pair(status.st_mtim.tv_sec, status.st_mtim.tv_nsec);
}

bool is_temporary_overlay(const std::string& name) {
  return name.starts_with('.') || name.find(".clusterd") != std::string::npos ||
         name.find(".TRANSIENT") != std::string::npos;
}

}  // namespace

std::optional<UseRecord> read_record_file(const std::string& disk) {
  const Descriptor records = open_records_of(disk, false);
  const Descriptor file = records ? open_record(records, disk, O_RDONLY) : Descriptor();
  if (file) return read_record(file);
  return errno == ENOENT ? std::optional(UseRecord{}) : std::nullopt;
}

// The record is overwritten in place and keeps its size, because clients of FUSE and SMB cache the
// names and sizes of files, but read their content again when they open them.
bool write_record_file(const std::string& disk, const UseRecord& record) {
  const Descriptor records = open_records_of(disk, true);
  const Descriptor file = records ? open_record(records, disk, O_RDWR | O_CREAT) : Descriptor();
  const auto stored = file ? read_record(file) : std::nullopt;
  if (!stored) return false;
  if (stored->written > record.written) return true;
  std::string text = to_text(record);
  text.resize(kUseRecordSize - 1, ' ');
  text += '\n';
  errno = EIO;  // for a short write
  if (::pwrite(file.get(), text.data(), text.size(), 0) != std::ssize(text)) return false;
  const bool is_new = stored->written.ms == 0;
  // A hard link may lead to a file of someone else.
  if (struct stat status{}; is_new && ::fstat(file.get(), &status) == 0 && status.st_nlink == 1) {
    inherit_owner(file, records, 0644);
  }
  if ((is_new ? ::fsync : ::fdatasync)(file.get()) != 0) {
    // The cache may keep the page, so that this node alone would read the new record.
    ::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
    return false;
  }
  return !is_new || ::fsync(records.get()) == 0 || errno == EINVAL;
}

std::optional<std::string> find_newer_overlay(
    const std::string& disk, const std::function<bool(const std::string&)>& is_declared) {
  namespace fs = std::filesystem;
  Descriptor file;
  struct stat base{};
  struct stat record{};
  if (!open_with_status(disk, file, base) ||
      !open_with_status(use_record_path(disk), file, record)) {
    return std::nullopt;
  }
  const fs::path directory = fs::path(disk).parent_path();
  std::error_code error;
  int denied = 0;
  for (fs::directory_iterator entry(directory, error), end; entry != end; entry.increment(error)) {
    std::string path = entry->path();
    if (is_temporary_overlay(entry->path().filename()) || is_declared(path)) continue;
    struct stat status{};
    if (::lstat(path.c_str(), &status) != 0 || !S_ISREG(status.st_mode)) continue;
    if (!open_with_status(path, file, status)) {
      if (errno == EACCES && modified(status) > modified(record)) denied = errno;
      continue;
    }
    if (modified(status) <= modified(record) || modified(status) < modified(base)) continue;
    const auto header = read_image_header(file);
    if (!header || !is_path_in_header(header->backing)) continue;
    // The name is compared first, because another path could lead to a mount that hangs.
    const fs::path backing = (directory / header->backing).lexically_normal();
    std::error_code unknown;
    if (backing.filename() == fs::path(disk).filename() && fs::equivalent(backing, disk, unknown)) {
      return path;
    }
  }
  errno = error ? error.value() : denied;
  return errno == 0 ? std::optional(std::string()) : std::nullopt;
}

}  // namespace clusterd::readiness
