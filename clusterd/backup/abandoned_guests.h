// Releases the guests that a daemon has left frozen, paused or captured, without waiting for the
// next daemon (D3). `clusterd --release-guests` runs this after every exit of the daemon. It leaves
// alone what a running daemon has locked, and it reads no settings, because an error in them may be
// what keeps the daemon down.
#pragma once

#include <functional>
#include <string>

#include "clusterd/base/result.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

// Records in `options.run_dir` where this daemon's jobs run. Fails if the file cannot be written.
[[nodiscard]] Status record_job_places(const block::JobOptions& options);

// Thaws the guests and ends the captures. It keeps the bitmaps and the jobs' directories, from
// which the next daemon continues. Repeats each step until it succeeds, and passes each new failure
// to `log`. Fails if the files in `run_dir` cannot be read.
[[nodiscard]] Status release_abandoned_guests(const std::string& run_dir,
                                              const std::function<void(const std::string&)>& log);

}  // namespace clusterd::backup
