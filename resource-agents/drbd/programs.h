// Runs the programs of LVM and drbd-utils. Both functions block.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "resource-agents/drbd/mirror_files.h"

namespace clusterd::drbd {

// LVM must not scan a DRBD device: it would hang on held I/O, or find a guest's volume groups.
// A discard could undo the zeroing of a draft.
inline constexpr const char* kLvmSettings =
    R"(--config=devices { filter = ["r|^/dev/drbd|"] issue_discards = 0 })";

// Returns the output of both streams. Fails with its last lines unless the program succeeds.
[[nodiscard]] Result<std::string> run_program(const std::vector<std::string>& command,
                                              Duration timeout = std::chrono::minutes(10));

// Runs a program that changes the host. Under systemd it becomes a unit of its own: the daemon's
// sandbox forbids modules and LVM's backups in /etc, and killing LVM can leave a volume suspended.
// It then also fails while an earlier daemon's program for this mirror is running.
[[nodiscard]] Status run_on_host(const MirrorFiles& files, const std::vector<std::string>& command);

}  // namespace clusterd::drbd
