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
#include "clusterd/os/storage_user.h"

namespace clusterd::storage {
namespace {

// These errors are replies of a file system that works. A guest may well be able to use its disk.
PollError automatic_file_error(int error, bool has_worked) {
  constexpr std::array kHarmless{ENOENT, ENOTDIR, EISDIR, ELOOP,  EACCES, EPERM,
                                 EINVAL, EEXIST,  ENOSPC, EDQUOT, EAGAIN, EMFILE};
  // A path that has always been read-only may be so only in the sandbox of this service.
  const bool harmless =
      std::ranges::count(kHarmless, error) != 0 || (error == EROFS && !has_worked);
  return {harmless ? PollFailure::unusable : PollFailure::io_error,
          std::generic_category().message(error)};
}

// If a group may write to the directory, only the marker shows who QEMU's user is.
StorageUser heartbeat_user(const std::filesystem::path& path) {
  const StorageUser user = stand_in_for_root(path);
  if (user || ::access(path.c_str(), F_OK) == 0) return user;
  return stand_in_for_root(path.parent_path() / kStorageMarker);
}

// The file server may squash the root of other nodes only, such as all but its own. A failure
// changes nothing for this node, and those nodes report theirs.
void give_to_owner_of(const Descriptor& directory, const Descriptor& file) {
  struct stat status {};
  if (::fstat(directory.get(), &status) != 0 || status.st_uid == 0) return;
  [[maybe_unused]] const int result = ::fchown(file.get(), status.st_uid, status.st_gid);
}

}  // namespace

bool is_automatic_file(const std::string& path) {
  return std::filesystem::path(path).filename().native().starts_with(kAutomaticHeartbeat);
}

// QEMU's user and other hosts can write to the directory. They must not be able to redirect root's
// writes, or to make it open a device, so the file is examined before it is opened.
std::optional<PollError> open_automatic_file(const std::string& path, bool has_worked,
                                             Descriptor& file, AutomaticUse use) {
  const auto failure = [has_worked] { return automatic_file_error(errno, has_worked); };
  const std::filesystem::path whole(path);
  const ActingAs acting(heartbeat_user(whole));
  const Descriptor directory(::open(whole.parent_path().c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  struct stat status {};
  if (!directory || ::fstatat(directory.get(), kStorageMarker, &status, AT_SYMLINK_NOFOLLOW) != 0) {
    return failure();
  }
  const std::string name = whole.filename();
  int found = ::openat(directory.get(), name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
  if (found < 0 && errno == ENOENT) {
    if (use == AutomaticUse::read_copies) return std::nullopt;
    found = ::openat(directory.get(), name.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  }
  const Descriptor located(found);
  if (!located || ::fstat(found, &status) != 0) return failure();
  const auto size = use == AutomaticUse::slots ? static_cast<off_t>(kSlotsSize) : status.st_size;
  if (!S_ISREG(status.st_mode) || status.st_nlink > 1 ||
      (status.st_size != 0 && status.st_size != size)) {
    return PollError{PollFailure::unusable, "it is another file and was not modified; remove it"};
  }
  // O_NONBLOCK keeps the lease of another process from blocking the call, as a hung storage would.
  const std::string self = "/proc/self/fd/" + std::to_string(found);
  const int opened = ::open(self.c_str(), O_RDWR | O_DIRECT | O_NONBLOCK | O_CLOEXEC);
  if (opened < 0) return failure();
  file.reset(opened);
  if (::fcntl(opened, F_SETFL, O_DIRECT) != 0) return failure();
  if (status.st_uid == 0) give_to_owner_of(directory, file);
  // Several nodes may do this at once, which changes no slot.
  if (status.st_size != size && ::ftruncate(opened, size) != 0) return failure();
  return std::nullopt;
}

}  // namespace clusterd::storage
