// Transient systemd units, for programs that must run outside the daemon's sandbox, or that a stop
// of the daemon must not interrupt.
#pragma once

#include <unistd.h>

#include <string>
#include <vector>

namespace clusterd {

// Returns whether systemd runs this host.
[[nodiscard]] inline bool has_systemd() {
  return ::access("/run/systemd/system", F_OK) == 0;
}

// Returns the beginning of a command that runs a program as the unit `name`, and waits for it. The
// command fails if the program does, or if a unit with that name is still running.
[[nodiscard]] inline std::vector<std::string> transient_unit(const std::string& name,
                                                             const std::string& description) {
  // Without default dependencies, the unit can start while the host shuts down. KillMode spares
  // the daemons that the program has started.
  return {"/usr/bin/systemd-run",
          "--quiet",
          "--collect",
          "--unit=" + name,
          "--description=" + description,
          "--service-type=oneshot",
          "--property=DefaultDependencies=no",
          "--property=KillMode=process",
          "--property=OOMScoreAdjust=-900"};
}

}  // namespace clusterd
