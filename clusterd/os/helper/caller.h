// The helper's side of protocol.h.
#pragma once

#include <string>

#include "clusterd/os/helper/protocol.h"

namespace clusterd::helper {

// Returns the whole standard input.
[[nodiscard]] std::string read_request();

// Makes SIGTERM, SIGINT, SIGHUP and a closed standard output cancel the job, and keeps inherited
// descriptors from the programs that the helper starts. Call it once, before any thread is started.
void watch_caller();
// Returns whether the job should stop. Any thread may call it.
[[nodiscard]] bool cancelled();

// These write one line to the caller, and cancel the job if that fails. Any thread may call them.
// Progress is limited to four lines a second, except for its end.
void send_progress(const Progress& progress);
// Repeats the last progress, at most once a second and not after the result. Call it after work
// that has no measure, or during a wait that has its own deadline.
void repeat_progress();
// `json` is an object without a line break.
void send_result(std::string json);

}  // namespace clusterd::helper
