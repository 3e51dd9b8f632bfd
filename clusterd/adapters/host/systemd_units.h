// Reads the state of systemd units from the links that systemctl(1) makes. `root` is prepended to
// all paths.
#pragma once

#include <string>

namespace clusterd::host {

// Returns whether `systemctl mask` has been applied to the unit.
[[nodiscard]] bool is_unit_masked(const std::string& unit, const std::string& root = "");

// Returns whether the unit is enabled for multi-user.target and is not masked.
[[nodiscard]] bool unit_starts_at_boot(const std::string& unit, const std::string& root = "");

}  // namespace clusterd::host
