// What a helper program needs to know about the process that has started it.
#pragma once

#include <string>

namespace clusterd::helper {

// Gives up what the process has inherited from the daemon, which is favored by the scheduler and
// protected from the OOM killer.
void drop_priority();

// Makes SIGTERM, SIGINT, SIGHUP and a closed standard output cancel the job, and keeps inherited
// descriptors from the programs that the helper starts. Call it once, before any thread is started.
void watch_caller();
// Returns whether the job should stop. Any thread may call it.
[[nodiscard]] bool cancelled();

// Writes one line to the caller, and cancels the job if that fails.
void write_to_caller(std::string line);

}  // namespace clusterd::helper
