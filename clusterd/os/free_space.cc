#include "clusterd/os/free_space.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>

#include "clusterd/base/units.h"
#include "clusterd/os/file.h"

namespace clusterd {

Result<FreeSpace> measure_space(const std::string& path) {
  struct statvfs found {};
  if (::statvfs(path.c_str(), &found) != 0) {
    const int number = errno;
    Error error = system_error("cannot examine " + path, number);
    errno = number;
    return error;
  }
  const std::uint64_t used = found.f_blocks - std::min(found.f_bfree, found.f_blocks);
  return FreeSpace{(used + found.f_bavail) * found.f_frsize, found.f_bavail * found.f_frsize,
                   found.f_files, found.f_favail};
}

std::optional<std::string> describe_shortage(const FreeSpace& space,
                                             std::optional<std::uint64_t> min_free) {
  constexpr std::uint64_t kEnoughBytes = 10ULL << 30;
  constexpr std::uint64_t kEnoughInodes = 50'000;
  if (space.size == 0) return std::nullopt;  // the file system reports no size, as ramfs does
  // A limit that was chosen for the storage of VMs must not report an empty /run.
  const std::uint64_t bytes = min_free && *min_free <= space.size / 2
                                  ? *min_free
                                  : std::min(space.size / 10, kEnoughBytes + space.size / 100);
  if (space.free < bytes) return "less than " + format_size(bytes) + " is free";
  const std::uint64_t inodes = std::min(space.inodes / 10, kEnoughInodes);
  if (space.lacks(0, inodes)) return "fewer than " + std::to_string(inodes) + " inodes are free";
  return std::nullopt;
}

std::string mount_point_of(const std::string& path) {
  std::error_code unreadable;
  std::filesystem::path point = std::filesystem::canonical(path, unreadable);
  struct stat own {};
  if (unreadable || ::stat(point.c_str(), &own) != 0) return path;
  struct stat parent {};
  while (point.has_relative_path() && ::stat(point.parent_path().c_str(), &parent) == 0 &&
         parent.st_dev == own.st_dev) {
    point = point.parent_path();
  }
  return point;
}

}  // namespace clusterd
