#include "clusterd/os/free_space.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/os/file.h"
#include "clusterd/os/tool.h"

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

Result<std::string> read_thin_pools() {
  const auto devices = list_directory("/sys/block", IfMissing::empty);
  if (!devices) return devices.error();
  const auto is_pool_data = [](const std::string& device) {
    std::string uuid;
    std::ifstream("/sys/block/" + device + "/dm/uuid") >> uuid;
    return uuid.ends_with("-tdata");  // LVM's suffix
  };
  if (std::ranges::none_of(devices.value(), is_pool_data)) return std::string();
  // Without --noflush, the kernel would first write the metadata of each pool.
  const auto status = run_tool({"dmsetup", "status", "--noflush", "--target", "thin-pool"},
                               Duration(10000), ToolStderr::captured);
  if (!status) return status.error();
  if (!status.value().succeeded) return Error{last_lines(status.value().output, 300)};
  return status.value().output;
}

// A line is "NAME: START SECTORS thin-pool TRANSACTION USED/TOTAL USED/TOTAL ...", with the blocks
// of the metadata first. Source: Linux, admin-guide/device-mapper/thin-provisioning.rst.
std::map<std::string, std::string> find_thin_pool_shortages(const std::string& status,
                                                            std::optional<std::uint64_t> min_free) {
  struct Blocks {
    std::uint64_t used = 0;
    std::uint64_t total = 0;
  };
  std::map<std::string, std::string> found;
  std::istringstream lines(status);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    std::string name;
    std::string skipped;
    std::uint64_t sectors = 0;
    Blocks metadata;
    Blocks data;
    char slash = 0;
    std::getline(words, name, ':') >> skipped >> sectors >> skipped >> skipped;
    words >> metadata.used >> slash >> metadata.total >> data.used >> slash >> data.total;
    if (line.ends_with("thin-pool Fail") || line.ends_with("thin-pool Error")) {
      found[name] = "the pool has failed";
    }
    if (!words || data.total == 0) continue;
    const std::uint64_t size = sectors * 512;
    const FreeSpace space{size, size / data.total * (data.total - std::min(data.used, data.total))};
    if (const auto shortage = describe_shortage(space, min_free)) {
      found[name] = *shortage;
    } else if (metadata.used * 10 > metadata.total * 9) {
      found[name] = "less than 10 % of its metadata is free";
    }
  }
  return found;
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
