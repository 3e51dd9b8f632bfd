// Lists the processes of this host for its census (R22).
#pragma once

#include <map>
#include <set>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd::census {

// The processes by their ids. Kernel threads are omitted.
struct Processes {
  std::set<std::string> all;   // without zombies
  std::set<std::string> qemu;  // those with the name of an emulator, also outside libvirt
  // With zombies, whose other threads may still be running.
  std::map<std::string, std::string> names;
};

// Reads the procfs at `proc`. Fails if a process is unreadable, or if others may be hidden.
[[nodiscard]] Result<Processes> list_processes(const std::string& proc);

}  // namespace clusterd::census
