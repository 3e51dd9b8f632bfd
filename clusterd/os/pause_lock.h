// A lock file through which a command pauses recurring work of the daemon for a limited time.
//
// The work has a shared lock on byte 0. A pause has one on the bytes from 1 to its deadline, in
// seconds of the monotonic clock. It therefore ends when its descriptor is closed or at the
// deadline, even if its process hangs. The locks belong to the descriptor, and survive exec.
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"

namespace clusterd {

// Returns the file that pauses the captures of the VM with this UUID.
[[nodiscard]] std::string capture_pause_file(const std::string& run_dir, const std::string& uuid);

// Returns a descriptor that prevents a pause until it is closed, or nullopt during a pause. Does
// not wait. Fails if the file cannot be created or locked.
[[nodiscard]] Result<std::optional<Descriptor>> try_begin_work(const std::string& path);

// Returns a descriptor that prevents work until it is closed, but for `limit` at most, rounded up
// to seconds. Returns nullopt while there is work. Fails as try_begin_work() does.
[[nodiscard]] Result<std::optional<Descriptor>> try_pause_work(const std::string& path,
                                                               Duration limit);

}  // namespace clusterd
