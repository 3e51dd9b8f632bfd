#include "clusterd/adapters/host/systemd_units.h"

#include <algorithm>
#include <filesystem>
#include <system_error>

namespace clusterd::host {

// `systemctl mask` makes a link to /dev/null.
bool is_unit_masked(const std::string& unit, const std::string& root) {
  const auto folders = {"/etc/systemd/system/", "/run/systemd/system/"};
  return std::any_of(folders.begin(), folders.end(), [&](const char* folder) {
    std::error_code problem;
    const auto target = std::filesystem::read_symlink(root + folder + unit, problem);
    return !problem && target == "/dev/null";
  });
}

bool unit_starts_at_boot(const std::string& unit, const std::string& root) {
  std::error_code absent;
  const std::string link = root + "/etc/systemd/system/multi-user.target.wants/" + unit;
  return std::filesystem::is_symlink(link, absent) && !is_unit_masked(unit, root);
}

}  // namespace clusterd::host
