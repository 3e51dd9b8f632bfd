// `clusterd-replicator apply`: verifies deltas, writes them to disks, or hashes the result.
#pragma once

namespace clusterd::site {

// Performs the ApplyRequest on the standard input, and returns the program's exit status. Prints
// the cause of a failure.
[[nodiscard]] int run_applier();

}  // namespace clusterd::site
