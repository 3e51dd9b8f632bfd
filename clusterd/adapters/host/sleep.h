// Detects whether this host can be suspended.
#pragma once

#include <string>

namespace clusterd::host {

// Returns false if the kernel supports no sleep state (/sys/power/state is empty), or if all of
// systemd's sleep targets are masked. Sources: the kernel's
// Documentation/admin-guide/pm/sleep-states, systemd-sleep.conf(5) and systemctl(1). `root` is
// prepended to all paths.
[[nodiscard]] bool may_sleep(const std::string& root = "");

}  // namespace clusterd::host
