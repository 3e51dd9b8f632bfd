// The checks and steps of `node add` and `node remove` that concern only satellites (R42).
#pragma once

#include <string>
#include <vector>

#include "clusterd/ctl/setup/setup_plan.h"

namespace clusterd::ctl::setup {

// Returns why the host cannot be a satellite of the cluster with this file and status.
[[nodiscard]] std::vector<Notice> satellite_obstacles(const Target& host, const CorosyncConf& conf,
                                                      const StatusReport& status);

// Returns whether the file lists satellites, but fewer voters than they need.
[[nodiscard]] bool lacks_voters_for_satellites(const CorosyncConf& conf);

// Returns whether the host is already set up as the satellite that `conf` lists under its name.
// Its files and keys may be outdated.
[[nodiscard]] bool is_satellite_of(const Target& host, const CorosyncConf& conf);

// Adds the steps that bring such a host up to date after other commands have skipped it. `keys` are
// the files to copy from `source` besides the Corosync key. Adds none if the host is up to date.
void add_satellite_update(Plan& plan, const Target& host, const Target& source,
                          const std::vector<std::string>& keys, bool certificates,
                          const CorosyncConf& conf);

}  // namespace clusterd::ctl::setup
