// `clusterd-replicator pack`: reads the changed blocks of a capture, and compresses them to a file.
#pragma once

namespace clusterd::site {

// Performs the PackRequest on the standard input, and returns the program's exit status. Prints the
// cause of a failure. Ends when the reader of its standard output has.
[[nodiscard]] int run_packer();

}  // namespace clusterd::site
