#include "resource-agents/disks/nfs_locks.h"

#include <charconv>
#include <deque>
#include <filesystem>
#include <sstream>
#include <string>
#include <system_error>

namespace clusterd::disks {
namespace {

// The default of Linux servers. Clients before Linux 5.3 do not show the lease.
constexpr Duration kDefaultNfsLease{90000};

// The kernel writes white space and backslashes in a path as three octal digits.
std::string unescape_path(std::string_view text) {
  std::string path;
  for (std::size_t i = 0; i < text.size(); ++i) {
    unsigned code = 0;
    if (text[i] == '\\' && i + 3 < text.size()) {
      std::from_chars(&text[i + 1], &text[i + 3] + 1, code, 8);
    }
    path += code == 0 ? text[i] : static_cast<char>(code);
    if (code != 0) i += 3;
  }
  return path;
}

FileLock lock_on(const std::string& type, const std::string& details) {
  const auto has = [&](const char* option) { return details.find(option) != details.npos; };
  for (const char* local :
       {"btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "tmpfs", "xfs", "zfs"}) {
    if (type == local) return {.local = true};
  }
  if (type != "nfs" && type != "nfs4") return {};
  if (has(",nolock") || has("local_lock=all") || has("local_lock=posix")) return {};
  if (type == "nfs" && !has("vers=4")) return {DiskLock::permanent};
  constexpr std::string_view kKey = "lease_time=";
  std::uint16_t seconds = 0;
  if (const std::size_t at = details.find(kKey); at != details.npos) {
    std::from_chars(details.data() + at + kKey.size(), details.data() + details.size(), seconds);
  }
  return {DiskLock::leased, seconds == 0 ? kDefaultNfsLease : std::chrono::seconds(seconds)};
}

struct PathMount {
  FileLock lock;
  bool is_root = false;
};

PathMount mount_of_path(std::string_view mountstats, std::string_view path) {
  std::string type;
  std::string details;
  std::size_t longest = 0;
  bool selected = false;
  std::istringstream lines{std::string(mountstats)};
  for (std::string line; std::getline(lines, line);) {
    // A mount begins with "device SOURCE mounted on PATH with fstype TYPE". NFS adds further lines.
    if (line.starts_with('\t')) {
      if (selected) details += line;
      continue;
    }
    const std::size_t at = line.find(" mounted on ");
    if (at == line.npos) continue;
    std::istringstream words(line.substr(at));
    std::string skipped;
    std::string point;
    std::string its_type;
    words >> skipped >> skipped >> point >> skipped >> skipped >> its_type;
    point = unescape_path(point);
    if (!point.ends_with('/')) point += '/';
    selected = path.starts_with(point) && point.size() >= longest;  // a later mount covers this one
    if (!selected) continue;
    longest = point.size();
    type = its_type;
    details.clear();
  }
  return {lock_on(type, details), longest <= 1};
}

}  // namespace

FileLock nfs_lock_of(std::string_view mountstats, std::string_view path) {
  return mount_of_path(mountstats, path).lock;
}

std::string resolve_local_links(std::string_view mountstats, const std::string& path) {
  namespace fs = std::filesystem;
  constexpr int kMaxLinks = 40;  // the limit of Linux, see path_resolution(7)
  const fs::path given(path);
  std::deque<fs::path> remaining(given.begin(), given.end());
  fs::path resolved;
  for (int links = 0; !remaining.empty();) {
    const fs::path next = (resolved / remaining.front()).lexically_normal();
    remaining.pop_front();
    const PathMount mount = mount_of_path(mountstats, (next / "").native());
    const bool may_read = (mount.lock.local || mount.is_root) && links < kMaxLinks;
    std::error_code not_a_link;
    const fs::path target = may_read ? fs::read_symlink(next, not_a_link) : fs::path();
    if (target.empty()) {
      resolved = next;
      continue;
    }
    ++links;
    remaining.insert(remaining.begin(), target.begin(), target.end());
  }
  return resolved.native();
}

}  // namespace clusterd::disks
