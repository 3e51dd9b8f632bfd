#include "fencing/storage/automatic_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <filesystem>
#include <system_error>

#include "clusterd/model/vm/readiness.h"

namespace clusterd::storage {
namespace {

// These errors are replies of a file system that works. A guest may well be able to use its disk.
PollError automatic_file_error(int error) {
  constexpr std::array kHarmless{ENOENT, ENOTDIR, EISDIR, ELOOP,  EACCES, EPERM,
                                 EINVAL, ENXIO,   ENOSPC, EDQUOT, EAGAIN, EMFILE};
  const bool harmless = std::ranges::count(kHarmless, error) != 0;
  return {harmless ? PollFailure::unusable : PollFailure::io_error,
          std::generic_category().message(error)};
}

}  // namespace

bool is_automatic_file(const std::string& path) {
  return std::filesystem::path(path).filename().native().starts_with(kAutomaticHeartbeat);
}

// QEMU's user can usually write to the directory, and must not be able to redirect root's writes.
std::optional<PollError> open_automatic_file(const std::string& path, Descriptor& file) {
  const std::filesystem::path whole(path);
  const Descriptor directory(::open(whole.parent_path().c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  struct stat status {};
  if (!directory || ::fstatat(directory.get(), kStorageMarker, &status, AT_SYMLINK_NOFOLLOW) != 0) {
    return automatic_file_error(errno);
  }
  const std::string name = whole.filename();
  // O_NONBLOCK keeps the lease of another process from blocking the call, as a hung storage would.
  constexpr int kFlags = O_RDWR | O_DIRECT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;
  int opened = ::openat(directory.get(), name.c_str(), kFlags);
  if (opened < 0 && errno == ENOENT) {
    opened = ::openat(directory.get(), name.c_str(), kFlags | O_CREAT, 0600);
  }
  if (opened < 0) return automatic_file_error(errno);
  file.reset(opened);
  if (::fstat(opened, &status) != 0 || ::fcntl(opened, F_SETFL, O_DIRECT) != 0) {
    return automatic_file_error(errno);
  }
  const auto size = static_cast<off_t>(kSlotsSize);
  if (!S_ISREG(status.st_mode) || status.st_nlink > 1 ||
      (status.st_size != 0 && status.st_size != size)) {
    return PollError{PollFailure::unusable, "it is another file and was not modified; remove it"};
  }
  // Several nodes may do this at once, which changes no slot.
  if (status.st_size == 0 && ::ftruncate(opened, size) != 0) return automatic_file_error(errno);
  return std::nullopt;
}

}  // namespace clusterd::storage
