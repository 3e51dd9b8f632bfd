#include "clusterd/os/mounts.h"

#include <mntent.h>
#include <sys/sysmacros.h>

#include <array>
#include <cstdio>
#include <filesystem>
#include <map>
#include <set>
#include <sstream>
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

// Returns the server in a source such as HOST:/PATH or //HOST/SHARE, or an empty string.
std::string server_of_mount(const std::string& source) {
  if (source.starts_with("//")) return source.substr(2, source.find('/', 2) - 2);
  const std::size_t end = source.find(":/");
  return end == std::string::npos ? "" : source.substr(0, end);
}

}  // namespace

std::set<std::uint64_t> file_systems_beside(std::uint64_t device, std::istream& mountinfo) {
  std::map<std::uint64_t, std::string> servers;
  for (std::string line; std::getline(mountinfo, line);) {
    std::istringstream words(line);
    std::string word;
    unsigned high = 0;
    unsigned low = 0;
    char colon = 0;
    words >> word >> word >> high >> colon >> low;
    while (words >> word && word != "-") continue;
    if (words >> word >> word) servers[makedev(high, low)] = server_of_mount(word);
  }
  std::set<std::uint64_t> found{device};
  const std::string own = servers[device];
  for (const auto& [other, server] : servers) {
    if (!own.empty() && server == own) found.insert(other);
  }
  return found;
}

std::string mount_point_named_by(const std::string& path) {
  const std::set<std::string> mounted = mount_points_in("/proc/self/mounts");
  std::filesystem::path point = path;
  while (point.has_relative_path() && !mounted.contains(point)) point = point.parent_path();
  return point;
}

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
