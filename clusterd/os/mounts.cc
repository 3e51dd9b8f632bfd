#include "clusterd/os/mounts.h"

#include <mntent.h>

#include <array>
#include <cstdio>
#include <filesystem>
#include <set>
#include <system_error>

namespace clusterd {
namespace {

std::set<std::string> mount_points_in(const char* table) {
  std::set<std::string> paths;
  if (FILE* file = ::setmntent(table, "re")) {
    mntent entry{};
    std::array<char, 16384> buffer{};
    while (::getmntent_r(file, &entry, buffer.data(), static_cast<int>(buffer.size()))) {
      paths.insert(entry.mnt_dir);
    }
    ::endmntent(file);
  }
  return paths;
}

}  // namespace

Status check_mounted(const std::string& path) {
  std::error_code error;
  const std::string real = std::filesystem::weakly_canonical(path, error).string() + "/";
  const std::set<std::string> mounted = mount_points_in("/proc/self/mounts");
  for (std::string wanted : mount_points_in("/etc/fstab")) {
    while (wanted.ends_with('/')) wanted.pop_back();
    if (!wanted.empty() && real.starts_with(wanted + "/") && !mounted.contains(wanted)) {
      return Error{wanted + " is in /etc/fstab but is not mounted"};
    }
  }
  return ok_status();
}

}  // namespace clusterd
